// Package clock converts between the two clocks of streams. Both count nanoseconds since 1970.
//
// The wall clock can be set, forwards and backwards. Its times are stored, and shown to clients. The monotonic clock
// begins at the wall clock when the process starts, and never jumps. All timers use it. math.MaxInt64 means never.
package clock
