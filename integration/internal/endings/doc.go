// Package endings runs short programs of random steps, which drain or close in the middle of their work. Their only server
// is healthy, stopped, killed or crashed, and may start again. Each program runs with Vigil's clients, the guard and the
// proxy, at the broker and at nats-server. Plain nats.go at nats-server is the reference. check.go has the rules.
//
//	go test -run Endings ./integration                               a few programs
//	VIGIL_TEST=long go test -tags slow -run Endings ./integration    300 programs
//	go test -v -run Endings ./integration -seeds 17,20-30            these programs, with all events
//
// The seed fixes the program, but not the timing. So repeat a failed seed with -count.
//
// Each run has a server process on a host of package fault, so it needs Linux. That link delays packets, not a stream: a FIN
// and a reset have their real effects. The witness is a client within the server's process. It answers requests, and writes
// the number of each message to a file, the journal.
package endings
