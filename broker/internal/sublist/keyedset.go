package sublist

import (
	"hash/maphash"
	"iter"
	"slices"
)

// keyedSet has values that contain their own key, such as subscriptions by their sid. Up to maxList values are in a
// list. Most sets of the broker are that small, such as the subscriptions of one client. The zero value is empty and
// ready to use.
//
// A Go map would need more memory, and keep it when values are removed. When it grows, it also reads each key again,
// which misses the CPU's cache.
type keyedSet[V any, K keyOf[V]] struct {
	list  []V
	table *hashTable[V] // replaces list for more than maxList values
}

// keyOf is a type without fields that returns the key of a value.
type keyOf[V any] interface{ key(V) string }

// maxList is the number of values up to which a list is as fast as a table.
const maxList = 8

// keySeed is random, so that clients cannot choose keys with the same hash.
var keySeed = maphash.MakeSeed()

func (m *keyedSet[V, K]) Len() int {
	if m.table != nil {
		return m.table.count
	}
	return len(m.list)
}

// Get returns the value with a key. For a missing key it returns the zero value.
func (m *keyedSet[V, K]) Get(key []byte) (v V) {
	var k K
	matches := func(v V) bool { return k.key(v) == string(key) }
	if m.table != nil {
		if found := m.table.find(maphash.Bytes(keySeed, key), matches); found != nil {
			return *found
		}
	} else if i := slices.IndexFunc(m.list, matches); i >= 0 {
		return m.list[i]
	}
	return v
}

// Put adds a value, or replaces the one with the same key.
func (m *keyedSet[V, K]) Put(v V) {
	var k K
	key := k.key(v)
	matches := func(v V) bool { return k.key(v) == key }
	if m.table != nil {
		hash := maphash.String(keySeed, key)
		if found := m.table.find(hash, matches); found != nil {
			*found = v
		} else {
			m.table.add(hash, v)
		}
	} else if i := slices.IndexFunc(m.list, matches); i >= 0 {
		m.list[i] = v
	} else if len(m.list) < maxList {
		m.list = append(m.list, v)
	} else {
		m.table = new(hashTable[V])
		for _, v := range append(m.list, v) {
			m.table.add(maphash.String(keySeed, k.key(v)), v)
		}
		m.list = nil
	}
}

// Remove removes the value with a key, if there is one.
func (m *keyedSet[V, K]) Remove(key string) {
	var k K
	matches := func(v V) bool { return k.key(v) == key }
	if m.table != nil {
		m.table.remove(maphash.String(keySeed, key), matches)
	} else {
		m.list = slices.DeleteFunc(m.list, matches)
	}
	if m.Len() == 0 {
		*m = keyedSet[V, K]{}
	}
}

// Values iterates over the values in no particular order. The set must not be changed during the loop.
func (m *keyedSet[V, K]) Values() iter.Seq[V] {
	if m.table != nil {
		return func(yield func(V) bool) { m.table.each(yield) }
	}
	return slices.Values(m.list)
}
