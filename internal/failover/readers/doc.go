// Package readers finds the JetStream readers of another library that receive nothing, although their connection works.
// Such a reader is "deaf". The guard and the proxy use it.
//
// A [Tracker] gets the program's requests to JetStream, and the server's answers. It has no I/O: it takes the time, and
// returns actions. A [Driver] gives it a lock and a timer.
//
// A report needs the server's answers to show the fault for 15 s:
//
//	the server's answer                            means                                              file
//	"no responders" for each pull request          the consumer is gone, or has no leader             pull.go
//	"exceeded …" for each pull request             the request is above the consumer's limits         pull.go
//	"consumer deleted", and no request since       nats.go's Consume has ended without an error       pull.go
//	an error, or no answer, for each replacement   the library tries again for good, and in silence   replacement.go
//	the stream ends before the replacement starts  the stream was created again                       position.go
//
// A "replacement" is the consumer with which a library continues an ordered consumer or a key-value watch.
//
// The guard sees no message of a stream, so silence proves nothing to it. The proxy sees them. There, a pull request also counts
// if the heartbeats that it has asked for stay away for a minute. nats.js needs that rule: after a refusal, it only asks for the
// consumer, and sends no second pull request.
//
// The guard sends a request only after a replacement: it may ask for the stream, or delete a name that nats.go has
// given up. The proxy sends nothing.
package readers
