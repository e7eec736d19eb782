package jsapi

//vigil:pure

import "vigil/internal/protocol/wire"

// errorClass is whether a later attempt can succeed after an error of JetStream.
type errorClass uint8

const (
	final     errorClass = iota // the message, the stream or a limit must change first
	temporary                   // the cause will probably end by itself within seconds
)

// errorClasses has the values of err_code with which nats-server 2.10 to 2.15 refuses a published message, and the
// temporary ones of other requests. A code that is missing is final.
var errorClasses = map[int]errorClass{
	// Clusters.
	10004: temporary, // not all servers have answered
	10008: temporary, // there is no leader
	10009: temporary, // this server is no longer the leader
	10118: temporary, // the server with the stream is down
	10119: temporary, // the server with the consumer is down
	10158: temporary, // a message with the same ID is being stored
	10163: temporary, // the last sequence of the subject is not known yet

	// Load.
	10167: temporary, // too many requests: the stream's input buffer is full
	10210: temporary, // too many atomic batches are open
	10211: temporary, // too many fast batches are open

	// Limits and settings.
	10002:           final, // the account is full
	10023:           final, // the server is full
	10054:           final, // the message is too large
	codeStoreFailed: final, // but see IsTemporary
	10097:           final, // the header is too large
	10109:           final, // the stream is sealed
	10111:           final, // the rollup is not allowed
	10185:           final, // the message needs a newer server
	10227:           final, // the header Nats-Stream-Source is not allowed

	// Expectations in the header. 10164 means that another message for the subject is being stored, so the
	// expectation will be wrong then, too.
	10060: final, // another stream
	10070: final, // another last ID
	10071: final, // another last sequence
	10164: final,
	10193: final, // a subject without a sequence

	// A message's TTL.
	10165: final, 10166: final,
	// Counters.
	10168: final, 10169: final, 10170: final, 10171: final, 10172: final,
	// Schedules.
	10188: final, 10189: final, 10190: final, 10191: final, 10192: final, 10203: final, 10212: final,
	// Atomic batches. An incomplete one, 10176, must begin again with its first message.
	10174: final, 10175: final, 10176: final, 10177: final, 10179: final, 10199: final, 10200: final, 10201: final,
	// Fast batches.
	10205: final, 10206: final, 10207: final, 10208: final,
}

// codeStoreFailed has the reason in the description, for example a limit of the stream.
const codeStoreFailed = 10077

// IsTemporary reports whether the cause of e will probably end by itself within seconds. The
// status 503 does not show that: a full stream and a full disk have it, too.
func IsTemporary(e *Error) bool {
	switch e.ErrCode {
	case codeStoreFailed:
		return e.Description == "store is closed" // the server shuts down
	case 0: // errors of a cluster's replication have no number
		return e.Code == wire.StatusNoResponders
	}
	return errorClasses[e.ErrCode] == temporary
}
