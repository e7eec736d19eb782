// The files of a Publisher. The documentation for users is in doc.go, and the connection in internal/client.
//
//	publishing  publisher, config, types, id
//	requests    request, repeat
//	streams     store, stream, streamconfig; repeatedrequest has the attempts of one request to JetStream
//
// The other files find out whether a message has a receiver, for Config.NeedReceiver. Store shares some of them.
//
//	receivercheck*               publishes with a reply subject, sends PINGs, and passes the answers to the tracker
//	msgtracker*, trackedmsg      keep each message until it has a result, and decide without I/O
//	streamfinder, streamlookup   query the JetStream API for the streams of a subject
//	knownstreams, askedsubjects  remember the answers
//	movedstreams                 follows a stream that vigil move takes to a cluster
//	unchecked                    follows the messages that only a PONG has confirmed
//	streamoutage                 records the latest message that could not reach its stream

package publisher
