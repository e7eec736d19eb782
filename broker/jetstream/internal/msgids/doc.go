// Package msgids detects messages that a publisher has sent twice. The message ID is the value of the header
// Nats-Msg-Id. The duplicate window is the time for which a stream remembers an ID.
package msgids
