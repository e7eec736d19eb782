// Package mem pools the broker's buffers, and limits the memory that all clients use together.
//
// A pooled buffer comes from [Get]. Its last user passes it to [Put]. An [Input] is a client's read buffer. A [Block] is a
// pooled buffer that several clients share.
//
// All clients share one [Budget]. Each of them has an [Account], to which its memory is charged. If the clients exceed the
// budget, those that use most are evicted: the broker closes their connections. Their memory counts as freeing until their
// read loops have returned it.
package mem
