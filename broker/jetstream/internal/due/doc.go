// Package due finds the message whose time comes first: the end of its TTL, its next run as a schedule, or its
// redelivery. A [Heap] is only in memory. A [Table] has at most one time for each message, and is stored.
package due
