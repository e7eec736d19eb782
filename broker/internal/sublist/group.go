package sublist

import (
	"hash/maphash"
	"sync/atomic"
	"unsafe"
)

// Group has the members of a queue group that are subscribed to the same subject. The list
// and the cached routes of all publishers refer to the same Group. So the routes stay valid when
// a client joins or leaves.
//
// The members are in a hash table, at most one in each slot. A member stays in its slot until it
// leaves or the table is replaced. So publishers can read the table without a lock, and miss no
// member. Changes need the lock of the List's user.
type Group[O any] struct {
	// entry is in the list in place of the members. Its text is the subject, a space and the name
	// of the group, for example "orders.* workers". It has no client.
	entry Sub[O]
	slots atomic.Pointer[Slots[O]]
	joins atomic.Uint64 // how many members were added since the group was made
	count int           // current members
	used  int           // slots that are not nil: they have a member or leftMember
}

// memberSlot has a member, nil or the group's mark for members that have left.
type memberSlot[O any] = atomic.Pointer[Sub[O]]

// Slots is a group's table of members. Each slot has at most one member. At least an eighth of the slots have one.
type Slots[O any] []memberSlot[O]

// At returns the member in a slot, or nil.
func (slots Slots[O]) At(i int) *Sub[O] {
	if s := slots[i].Load(); unsafe.Pointer(s) != leftMark {
		return s
	}
	return nil
}

// Slots returns the current table of members. It needs no lock.
func (g *Group[O]) Slots() Slots[O] { return *g.slots.Load() }

// IsSmall reports whether the group has so few members that a publisher can keep a copy of them.
func (g *Group[O]) IsSmall() bool { return len(g.Slots()) <= smallTable }

// Joins returns how many members were added since the group was made. It grows after a member is in Slots.
func (g *Group[O]) Joins() uint64 { return g.joins.Load() }

// leftMember returns the mark for the slot of a member that has left. If the slot of a member's hash is taken, the
// member is in one of the next slots. A search for it ends at an empty slot, but not at this mark.
func leftMember[O any]() *Sub[O] { return (*Sub[O])(leftMark) }

// leftMark is the mark for all types of owners. Go has no generic variables. It is only compared, and never read.
var leftMark = unsafe.Pointer(new(Sub[struct{}]))

// memberSeed is the seed of the hash function for the slots.
var memberSeed = maphash.MakeSeed()

// In a table with up to smallTable slots, all slots may be used. In larger tables, a quarter stays
// empty, so that a search is short.
const smallTable = 16

// newQueueGroup returns an empty group. key is the text of its entry, such as "orders.* workers".
// subjectEnd is the length of the subject in key.
func newQueueGroup[O any](key string, subjectEnd int) *Group[O] {
	g := &Group[O]{entry: Sub[O]{text: key, subjectEnd: uint32(subjectEnd), queueEnd: uint32(len(key))}}
	g.resize(1)
	return g
}

// appendGroupKey appends the key of a subscription's queue group in the list.
func appendGroupKey[O any](dst []byte, s *Sub[O]) []byte {
	return append(append(append(dst, s.Subject()...), ' '), s.Queue()...)
}

// name returns the name of the queue group, such as "workers".
func (g *Group[O]) name() string { return g.entry.text[g.entry.subjectEnd+1:] }

// add adds a member. If the table has too few free slots, add replaces the table. That is rare in large
// groups.
func (g *Group[O]) add(s *Sub[O]) {
	n := len(*g.slots.Load())
	if g.count == n || n > smallTable && 4*(g.used+1) > 3*n {
		g.resize(slotsFor(g.count + 1))
	}
	g.insert(*g.slots.Load(), s)
	g.joins.Add(1) // after insert, see Joins
	g.count++
}

// slotsFor returns the number of slots for a new table, a power of two. At most two thirds of a large
// table are used, so that more members can join.
func slotsFor(members int) int {
	if members > smallTable {
		members += members / 2
	}
	n := 1
	for n < members {
		n *= 2
	}
	return n
}

// insert stores s in the first free slot.
func (g *Group[O]) insert(slots Slots[O], s *Sub[O]) {
	mask := uint64(len(slots) - 1)
	for i := hashMember(s); ; i++ {
		switch slot := &slots[i&mask]; slot.Load() {
		case nil:
			g.used++
			slot.Store(s)
			return
		case leftMember[O]():
			slot.Store(s)
			return
		}
	}
}

func hashMember[O any](s *Sub[O]) uint64 { return maphash.Comparable(memberSeed, s) }

// remove removes a member. It reports whether s was a member.
func (g *Group[O]) remove(s *Sub[O]) bool {
	slots := *g.slots.Load()
	mask := uint64(len(slots) - 1)
	first := hashMember(s)
	for i := range uint64(len(slots)) {
		switch slot := &slots[(first+i)&mask]; slot.Load() {
		case nil:
			return false
		case s:
			slot.Store(leftMember[O]())
			g.count--
			// With few members in many slots, a random slot would rarely have one.
			if g.count > 0 && 8*g.count < len(slots) {
				g.resize(slotsFor(g.count))
			}
			return true
		}
	}
	return false
}

// resize replaces the table. Publishers that still read the old one find all its members there.
func (g *Group[O]) resize(n int) {
	slots := make(Slots[O], n)
	g.used = 0
	if old := g.slots.Load(); old != nil {
		for i := range *old {
			if s := old.At(i); s != nil {
				g.insert(slots, s)
			}
		}
	}
	g.slots.Store(&slots)
}

// Each calls f for every member.
func (g *Group[O]) Each(f func(*Sub[O])) {
	slots := *g.slots.Load()
	for i := range slots {
		if s := slots.At(i); s != nil {
			f(s)
		}
	}
}
