// Package output collects the messages that streams send through the broker: answers, deliveries and advisories. They are
// in the protocol's format, and wait in a [Buffer] until the changes that they reveal are committed.
//
// Each message has a subject and a target. The subscribers of the target get the message, and see its subject.
package output
