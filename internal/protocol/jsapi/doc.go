// Package jsapi has the requests and responses of the JetStream API: their subjects, their JSON objects, and the reply
// subjects of delivered messages.
//
// It does no I/O. Package subscriber uses it to read streams, package publisher to write to them, and package move to move
// them. It has only the requests and fields that they need.
package jsapi

//vigil:pure
