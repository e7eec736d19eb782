package shrink

import "reflect"

// Map is a map whose memory follows its length. When it is sparse, each deletion moves a few entries to a new map, so no
// call copies all of them. The zero value is empty. A nil *Map is like a nil map: only Set panics.
type Map[K comparable, V any] struct {
	entries map[K]V
	peak    int // the highest length of entries
	// old has the entries that are not moved yet, or is nil. No key is in both maps.
	old map[K]V
	// cursor is the position in old. A new range loop for each step would scan the emptied part again, and iter.Pull
	// would leak a goroutine if the Map is dropped.
	cursor *reflect.MapIter
	key    K // of the cursor; a local variable would be allocated
}

// movesPerDelete ends a move long before the new map can be sparse.
const movesPerDelete = 4

// Len returns the number of entries.
func (m *Map[K, V]) Len() int {
	if m == nil {
		return 0
	}
	return len(m.entries) + len(m.old)
}

// Lookup returns the value of a key, and whether the map has it.
func (m *Map[K, V]) Lookup(key K) (value V, ok bool) {
	if m == nil {
		return value, false
	}
	value, ok = m.entries[key]
	if !ok && m.old != nil {
		value, ok = m.old[key]
	}
	return value, ok
}

// Get returns the value of a key, or the zero value.
func (m *Map[K, V]) Get(key K) V {
	value, _ := m.Lookup(key)
	return value
}

// Set adds or replaces an entry.
func (m *Map[K, V]) Set(key K, value V) {
	if m.entries == nil {
		m.entries = make(map[K]V)
	}
	m.entries[key] = value
	m.peak = max(m.peak, len(m.entries))
	if m.old != nil {
		delete(m.old, key)
	}
}

// Delete removes a key, if the map has it.
func (m *Map[K, V]) Delete(key K) {
	if m == nil {
		return
	}
	delete(m.entries, key)
	if m.old == nil && IsSparse(len(m.entries), m.peak) {
		*m = Map[K, V]{old: m.entries, cursor: reflect.ValueOf(m.entries).MapRange()}
	}
	if m.old != nil {
		delete(m.old, key)
		m.moveSome()
	}
}

func (m *Map[K, V]) moveSome() {
	for range movesPerDelete {
		if len(m.old) == 0 || !m.cursor.Next() {
			m.old, m.cursor = nil, nil
			return
		}
		reflect.ValueOf(&m.key).Elem().SetIterKey(m.cursor)
		m.Set(m.key, m.old[m.key])
	}
}
