package msgids

//vigil:pure

import (
	"slices"

	"vigil/broker/jetstream/internal/seqs"
)

// index finds the elements of a queue by their hashes. It needs 10 bytes for each, where a map needs 30 or more. It adds
// or removes one bucket at a time (linear hashing), so no call moves all elements.
//
// Position 0 is the oldest element. Each bucket is a chain from its newest element to its oldest.
type index struct {
	nodes seqs.List[node]
	// heads has the number of each bucket's newest element with the bit inUse, or 0. Numbers wrap around.
	heads seqs.List[uint32]
	first uint32 // the number of position 0
	mask  uint32 // the lowest power of two that is not below the number of buckets, minus 1
}

type node struct {
	hash uint32
	back uint32 // the distance to the next element of the chain, or 0
}

const inUse = 1 << 31

func (x *index) bucketOf(hash uint32) int {
	if b := int(hash & x.mask); b < x.heads.Len() {
		return b
	}
	return int(hash & (x.mask >> 1))
}

// head returns the position of a bucket's newest element, or -1.
func (x *index) head(bucket int) int {
	if h := x.heads.At(bucket); h != 0 {
		return int((h - x.first) &^ inUse)
	}
	return -1
}

// setHead is the reverse of head. Any negative position empties the bucket.
func (x *index) setHead(bucket, at int) {
	var h uint32
	if at >= 0 {
		h = (x.first + uint32(at)) | inUse
	}
	x.heads.Set(bucket, h)
}

// next returns the position that follows n in its chain, or a negative number. at is the position of n.
func (n node) next(at int) int {
	if n.back == 0 {
		return -1
	}
	return at - int(n.back)
}

// linkedNode returns the node for the position at. next is the following position in its chain, or negative.
func linkedNode(hash uint32, at, next int) node {
	if next < 0 {
		return node{hash, 0}
	}
	return node{hash, uint32(at - next)}
}

// find returns the position of the newest element with a hash for which isEqual is true, or -1.
func (x *index) find(hash uint32, isEqual func(at int) bool) int {
	if x.heads.Len() == 0 {
		return -1
	}
	for at := x.head(x.bucketOf(hash)); at >= 0; {
		n := x.nodes.At(at)
		if n.hash == hash && isEqual(at) {
			return at
		}
		at = n.next(at)
	}
	return -1
}

// push adds an element after all others.
func (x *index) push(hash uint32) {
	at := x.nodes.Len()
	if at >= 2*x.heads.Len() {
		x.addBucket()
	}
	bucket := x.bucketOf(hash)
	x.nodes.Push(linkedNode(hash, at, x.head(bucket)))
	x.setHead(bucket, at)
}

// hide makes find skip an element. The element must not be hidden yet.
func (x *index) hide(at int) {
	var buf [16]int
	bucket := x.bucketOf(x.nodes.At(at).hash)
	x.link(slices.DeleteFunc(x.takeChain(buf[:0], bucket), func(other int) bool { return other == at }))
}

// dropFirst removes the oldest element.
func (x *index) dropFirst() {
	if x.nodes.Len() == 1 {
		*x = index{}
		return
	}
	if bucket := x.bucketOf(x.nodes.At(0).hash); x.head(bucket) == 0 {
		x.setHead(bucket, -1)
	}
	x.nodes.DropFirst()
	x.first++
	if x.heads.Len() > x.nodes.Len()*5/8+1 { // more than push keeps, so that a steady queue moves nothing
		x.removeBucket()
	}
}

func (x *index) addBucket() {
	added := uint32(x.heads.Len())
	x.heads.Push(0)
	if added > x.mask {
		x.mask = x.mask<<1 | 1
	}
	var buf [16]int
	x.link(x.takeChain(buf[:0], int(added&(x.mask>>1))))
}

func (x *index) removeBucket() {
	var buf [16]int
	last, half := x.heads.Len()-1, x.mask>>1
	chain := x.takeChain(x.takeChain(buf[:0], last), last&int(half))
	x.heads.DropLast()
	if last == int(half)+1 {
		x.mask = half
	}
	slices.Sort(chain)
	slices.Reverse(chain)
	x.link(chain)
}

// takeChain empties a bucket, and appends the positions of its elements, the newest first.
func (x *index) takeChain(chain []int, bucket int) []int {
	for at := x.head(bucket); at >= 0; at = x.nodes.At(at).next(at) {
		chain = append(chain, at)
	}
	x.setHead(bucket, -1)
	return chain
}

// link puts elements into their buckets, which must be empty. chain has their positions, the newest first.
func (x *index) link(chain []int) {
	for _, at := range slices.Backward(chain) {
		hash := x.nodes.At(at).hash
		bucket := x.bucketOf(hash)
		x.nodes.Set(at, linkedNode(hash, at, x.head(bucket)))
		x.setHead(bucket, at)
	}
}
