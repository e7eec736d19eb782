// Package eventhub passes the events of a connection to their receivers, counts them, and logs them.
package eventhub
