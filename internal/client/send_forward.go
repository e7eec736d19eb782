package client

//vigil:pure

import (
	"crypto/sha256"
	"encoding/hex"

	"vigil/internal/protocol/wire"
)

// IDHeader is the message ID header. JetStream and the subscriber's option DropRepeats use it to detect a message that
// was sent twice.
const IDHeader = "Nats-Msg-Id"

// ReplaceForwardedID changes a generated message ID in a header block from the program. Such an ID is that of a received
// message, so a stream would drop the new message as a copy. An ID of any other form stays.
//
// The new ID has 92 bits of a hash of the old one, the subject and the data. So the parts of a split message get
// different IDs, and a message that is forwarded twice gets the same. A change of this hash causes copies while programs
// of two releases forward the same messages.
func ReplaceForwardedID(header []byte, subject string, data []byte) {
	id, _ := wire.FindHeader(header, IDHeader)
	if !wire.IsGeneratedID(id) {
		return
	}
	dataSum := sha256.Sum256(data)
	input := make([]byte, 0, 256) // on the stack
	input = append(input, id...)
	input = append(input, dataSum[:]...)
	input = append(input, subject...) // only this part has no fixed length
	sum := sha256.Sum256(input)
	var digits [2 * sha256.Size]byte
	hex.Encode(digits[:], sum[:])
	for i := range id {
		if wire.GeneratedIDForm[i] == 'x' {
			id[i] = digits[i]
		}
	}
}
