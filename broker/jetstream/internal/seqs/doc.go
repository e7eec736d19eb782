// Package seqs has a set of sequences and a list that can have millions of elements. All streams wait while one of them
// works, so both keep their elements in blocks: no insertion or removal copies all of them.
package seqs
