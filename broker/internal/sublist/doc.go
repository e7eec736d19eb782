// Package sublist finds the subscriptions that match a subject. It uses no clock, socket, lock or goroutine.
//
// A [List] has the subscriptions of one account, or those of another server. Those without wildcards are in a hash table,
// the others in a tree of tokens. The tree has nodes only where subscriptions differ. A plain subscription is one without a
// queue group. The members of a queue group with the same subject are a [Group], which publishers read without a lock.
//
// The type parameter O is the type of a subscription's owner. The package only stores a pointer to it.
package sublist
