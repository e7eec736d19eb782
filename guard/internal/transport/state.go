package transport

import "sync/atomic"

// atomicState holds one of several named values. It begins with their zero value.
type atomicState[T ~uint32] struct{ value atomic.Uint32 }

func (s *atomicState[T]) load() T    { return T(s.value.Load()) }
func (s *atomicState[T]) store(to T) { s.value.Store(uint32(to)) }

// change does nothing unless the state is from.
func (s *atomicState[T]) change(from, to T) (hasChanged bool) {
	return s.value.CompareAndSwap(uint32(from), uint32(to))
}
