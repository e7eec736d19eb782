// Package netpoll runs tasks when their sockets are ready. It works only on Linux.
//
// One [Poller] watches all sockets of a broker with epoll. There are as many worker goroutines as CPUs. A [Task] is a
// client, or the acceptor of new connections. If a client has sent data, a worker reads once and handles this batch. This is
// called a worker turn, or a turn. If there is more data, the client queues for another turn.
//
// So an idle connection has no goroutine, stack or buffer. A client that sends very much does not delay the PINGs of others.
// During a large batch, a second worker waits for input only if other clients have recently sent single messages, because
// waking it costs CPU time.
//
// A [Socket] is a descriptor with its task. It can be closed while other goroutines use it.
package netpoll
