// Package wire encodes and decodes the NATS client protocol, for brokers and clients.
//
// A broker and its clients exchange operations over one ordered byte stream. An operation is a control
// line, which ends with CRLF; a line that ends with LF is accepted, too. In a message, the payload and
// another CRLF follow:
//
//	broker to client            client to broker
//	INFO {json}                 CONNECT {json}
//	MSG  subject sid [reply] n  PUB  subject [reply] n
//	HMSG subject sid [reply]    HPUB subject [reply]
//	     header total                header total
//	PING, PONG                  SUB subject [queue] sid
//	+OK, -ERR 'text'            UNSUB sid [max]
//	                            PING, PONG
//
// # Reading
//
// A [Parser] splits the stream into operations. It neither allocates nor copies: the caller passes the
// bytes that have arrived, and the slices in the resulting [Op] are parts of that buffer.
//
//	for {
//		n, err := parser.Next(buf, &op)
//		if err != nil { … }       // the rest of the stream cannot be parsed
//		if n == 0 { break }       // incomplete: append more data to buf, and call Next again
//		buf = buf[n:]
//		if op.Kind != wire.None { handle(&op) }
//	}
//
// The result does not depend on how the stream is divided into reads: the operations and the error are
// the same. A wrong operation name, a wrong byte after a payload and a line that is too long are
// reported at the first wrong byte. Wrong arguments are reported at the end of their line. Fuzz tests
// check this.
//
// # Silence reports
//
// With this extension, Vigil's broker and Vigil's clients tell each other when they last received data.
// So a client can distinguish a connection that works in only one direction from a broker that is gone.
// RFC 5880 uses the same idea. The broker offers it with [VigilMark] in INFO. The client accepts it with
// mutual_ms in CONNECT. If both ends support the extension, it adds the following:
//
//   - A PING may contain how many milliseconds ago its sender last received data: "PING 2310". See
//     [AppendPing] and [ParsePing].
//   - The broker sends such a PING when it has received nothing from the client for mutual_ms, and
//     repeats it every mutual_ms. If the client has sent data in that time, it sees from this PING that
//     the data does not reach the broker.
//   - A client that reconnects names its old connection in the field was of CONNECT. If the broker
//     still knows that connection, it sends an INFO with was_heard_ms before the next PONG.
//     was_heard_ms is how many milliseconds ago the broker last received data on the old connection. If
//     it received data after the client's first unanswered PING, the network was cut only in the
//     direction from the broker to the client.
//
// # Writing
//
// The Append functions append an operation to a slice. They do not validate their arguments. Check
// subjects, replies, queue names and headers from users first, with package subject and [Header.Check]:
// the other end would parse a space or a line end in one of them as part of the protocol.
//
// # Source
//
// The grammar and the limits are those of nats-server 2.15. It accepts more than the published protocol
// documentation describes. This package is stricter than nats-server in three cases. No client sends such
// input, and the other end would parse it differently:
//
//   - A line feed always ends a control line, even directly after the spaces that follow an operation's
//     name.
//   - A carriage return inside an argument is an error.
//   - The number of spaces after an operation's name has the same limit as the length of the arguments.
package wire

//vigil:pure
