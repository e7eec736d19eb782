// Package lab runs brokers and their clients as processes, causes a fault, and measures its effect on each
// client: how soon it detected the fault, and which messages it missed.
//
//	                     a Stage
//	Feed ─────► server ─┬─► client ──┐
//	Receiver ◄─         ├─► client ──┼─ events ─► Record ─► Trace.Measure ─► Result
//	            server  └─► client ──┘
//
// A [Stage] starts the processes, where possible each in its own network namespace. A [Feed] publishes
// numbered messages, and a [Receiver] receives those that clients publish. A [Fault] has the steps of a run: what
// happens when. Each client under test is a [Contender]. Its process reports events, such as a received message or a
// lost connection (see [Contend]). [Trace.Measure] computes the results from these events and from the messages that
// the feed published. Each tool, such as the matrix, has a package below this one, which describes the stages and writes
// the results.
//
// The feed counts a message only when the broker has confirmed it. So if a counted message did not arrive, the client
// missed it: the feed has not lost it.
//
// # How the lab works
//
//   - Hosts are network namespaces without names. The kernel removes such a namespace when its last process ends. So
//     nothing is left after the lab, even if it is killed.
//   - The kernel makes the faults where possible: nftables drops packets, a token bucket filter makes links slow, and
//     connection tracking makes a NAT. The lab itself delays frames, since few kernels can do that. Package fault has
//     the hosts and the faults.
//   - A trial tests all clients with one fault of one broker, at the same time. Each client is a process with its own
//     network namespace. Trace.Measure is tested with clients that are broken on purpose, in package matrix.
//   - The benchmark, package bench, starts every broker as a command, and uses only the broker's protocol. So all
//     brokers are treated alike.
package lab
