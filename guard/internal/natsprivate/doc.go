// Package natsprivate is the only part of the guard that uses the private state of nats.go,
// reflection, or package unsafe. A test in internal/layers checks that. The fields are found by
// name and type, and used under nats.go's own locks.
//
// # Fields that are only read
//
// If a release of nats.go lacks one, the guard loses only what the last column says.
//
//	field                    needed for                      without it
//
//	Conn.mu                  the lock of srvPool and conn    as without those
//	Conn.srvPool, with url   a trial login as nats.go        the guard derives the login from the
//	and tlsName              would make it                   options; TLS may fail at a discovered server
//	Conn.conn                the version of TLS, without     Status has no version, and only the options
//	                         the race in TLSConnectionState  make the extra connection demand TLS
//	Conn.subs, subsMu        finding queue groups, and       each outage counts as a risk for queue groups;
//	                         handlers that hang              no HangsSince; ConsumerErrors never reconnects
//	Conn.bw, bufs            sending buffered messages on    up to 32 KiB are lost with a connection,
//	                         the next connection             as without the guard
//	jetstream: subscription, finding out why a consumer      ConsumeErrHandler works as ConsumerErrors does
//	consumer, js, stream,    misses heartbeats
//	name
//
// # Fields for a subscription at two servers
//
// Only guard.Subscribe and guard.ChanSubscribe cause writes, and only after [CheckWrites] has tried
// them. If a field is missing or behaves differently, they make an ordinary subscription, and
// report the reason. A star marks a field that is written.
//
//	field                         needed so that
//
//	Subscription.mu               the fields below are locked
//	  pMsgs*, pBytes*, dropped*   Drain, Pending and Dropped include the messages in a Queue
//	  pHead*, pTail*, pCond       a barrier can move from nats.go's list to a Queue
//	  conn*, closed*              a late Msg.Respond uses a connection that still works
//	  permissionsErr              a refused subscription does not count as protected
//	Msg.next, barrier             an Input finds the barriers in the list
//	  barrier.refs*, f            a Queue passes a barrier after the messages before it
//	Conn.ssid*                    monitoring recognizes the subscriptions of an extra connection
//
// Three additions to nats.go would replace all writes but the last: a filter for arriving messages,
// a way to add a message to a subscription, and a connection for replies that can be set.
//
// # Public state
//
// options.go uses public fields of nats.Options that older releases lack, so that the guard
// compiles with all of them. Package guard also changes one public variable: it adds a remedy to
// the text of nats.ErrNkeyAndUser.
package natsprivate
