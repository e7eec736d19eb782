// Package bench compares brokers, and client libraries, under load.
//
// Each broker or client library to compare is a [Contender]. A [Bench] starts every contender again for each round, as
// a process of its own. The contenders take turns (A B A B), so that other load on the machine affects all of them. A
// load generator in this process uses the contender over plain TCP connections, without a client library:
//
//	publishers ──chunks──► contender ──deliveries──► subscribers ─► checker
//	     ▲                    │ │                                      │
//	     │                    │ └ its own CPU time and memory          │
//	     └──────────────── window: published, not yet delivered ◄──────┘
//
// # What is measured
//
// The most reliable value is the contender's own CPU time, user and system, per delivered message. It is measured in
// the middle of a round, and other load on the machine hardly changes it. The rate depends on that load, and on the load
// generator, which uses the same CPUs. So the load generator does little work: it writes prepared chunks, and compares
// received data block by block.
//
// Each value is the median of the rounds, with minimum and maximum.
//
// # What is checked
//
// The load generator is in package load. It compares every delivered byte with the expected one. Before the measured
// rounds, every contender has a verifying round with numbered messages. A lost message is an error, and so are 10 s
// without a delivery.
//
// # Limits of the measurements
//
// All processes run on one machine and use loopback. There the kernel counts much of the work of receiving as CPU time
// of the sender. So a broker's CPU time includes work for the sockets of its subscribers, and lacks some work for the
// messages that it receives. That is the same for all contenders.
//
// If the broker runs inside the lab's own program, its memory includes about 12 to 24 MiB of that program. The memory
// per connection or subscription does not include them: it is the difference between two measurements.
//
// # Contenders
//
// A [Contender] is a command to start and a [Kind]. The bench uses only its protocol, so all brokers are treated alike.
// The relay ([ServeRelay]) only copies bytes from one connection to another: with one publisher and one subscriber, no
// broker can need less.
//
// # Clients
//
// In the scenarios for clients, the contender is a process that uses a client library. The client and the load generator
// connect to the same broker, which is the first contender. The client's CPU time is measured in the same way, and also
// how often it allocates memory.
//
// The client counts the messages that it receives or publishes. The bench reads that count over a separate connection,
// with one line per request and response. If the count is wrong, the client's result in the scenario is an error. The
// client measures latencies itself, from before the request until it has the reply.
package bench
