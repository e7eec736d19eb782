package wire

//vigil:pure

import "bytes"

// Kind is the type of an operation.
type Kind uint8

// The operations of the protocol. None is not an operation: [Parser.Next] sets it if it has consumed
// bytes, but no operation is complete.
const (
	None Kind = iota
	Info
	Connect
	Pub
	HPub
	Sub
	Unsub
	Msg
	HMsg
	Ping
	Pong
	OK
	Err
)

var kindNames = [...]string{
	None: "none", Info: "INFO", Connect: "CONNECT", Pub: "PUB", HPub: "HPUB",
	Sub: "SUB", Unsub: "UNSUB", Msg: "MSG", HMsg: "HMSG", Ping: "PING",
	Pong: "PONG", OK: "+OK", Err: "-ERR",
}

// String returns the operation's name in the protocol.
func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return "unknown"
}

// Op is one operation. Its slices are parts of the buffer passed to [Parser.Next], and are valid until
// the buffer is overwritten. Only the fields for the operation's kind are set. The others keep values
// from earlier operations.
type Op struct {
	Kind Kind

	// Arg is the JSON of Info and Connect, or the text of Err with its quotes. For a Ping it is the
	// argument without spaces around it, or nil if the line without its LF has 32 bytes or more. Only
	// Vigil sends a Ping with an argument.
	Arg []byte

	// Subject is set for Pub, HPub, Sub, Msg and HMsg.
	Subject []byte
	// Reply is set for Pub, HPub, Msg and HMsg; nil without a reply subject.
	Reply []byte
	// Queue is set for Sub; nil for a plain subscription.
	Queue []byte
	// SID is set for Sub, Unsub, Msg and HMsg.
	SID []byte
	// Max is set for Unsub: the total number of messages after which the subscription ends. 0 or
	// less means at once.
	Max int64

	// SizeText has the digits of the total size as they were sent. The broker copies them to the
	// MSG. Set for Pub, HPub, Msg and HMsg.
	SizeText []byte
	// HeaderSizeText has the digits of the header size as they were sent. Set for HPub and HMsg.
	HeaderSizeText []byte
	// HeaderLen is the length of the header block at the start of Content; 0 for Pub and Msg.
	HeaderLen int
	// Content is the header block, the payload and the final CRLF. Set for Pub, HPub, Msg and HMsg.
	Content []byte
	// Tail is everything after the subject of a Pub: reply subject, size and Content. The MSG for a
	// subscriber has the same bytes after the sid, so the broker copies them as one piece. Tail is nil if
	// the Pub is not written in the way that AppendMsg writes, for example with two spaces. For an
	// HPub it is always nil.
	Tail []byte
}

// Header returns the header block of a message. It is empty if there are no headers.
func (o *Op) Header() []byte { return o.Content[:o.HeaderLen] }

// HasNoRespondersStatus reports whether the header of a message has the status 503. It ignores the payload.
func (o *Op) HasNoRespondersStatus() bool {
	return o.HeaderLen > 0 && bytes.HasPrefix(o.Header(), []byte(headerVersion+" 503"))
}

// Payload returns the payload of a message, without headers and the final CRLF.
func (o *Op) Payload() []byte { return o.Content[o.HeaderLen : len(o.Content)-2] }
