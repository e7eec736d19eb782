//go:build slow

// Package proxy_test tests "vigil proxy" with the clients nats.js, nats.c and nats.go, all with their default settings.
// Each client, its proxy, and each of three nats-servers is a process. A power loss drops real packets.
//
//	go test -tags slow ./integration/otherclients/proxy
//	VIGIL_TEST=long go test -tags slow -v -run Goals ./integration/otherclients/proxy
//	go test -tags slow -run '^$' -bench CPU -benchtime 5x ./integration/otherclients/proxy
//
// # The client programs
//
// testdata/client.mjs, testdata/client.c and natsgo_test.go are the same program. Its arguments are URL NAME TASK...
// It always subscribes to "feed". It prints "ready" to standard output, and then lines KIND VALUE UNIX-MILLISECONDS to
// standard error. All payloads are numbers, except those of flood.
//
//	task      what the program does                                  its lines
//	          receives the feed                                      feed N
//	          reconnects                                             known URL for each of its servers, reconnected URL
//	publish   publishes 1, 2, 3 ... to "out.NAME", every 20 ms       sent N
//	request   sends 1, 2, 3 ... to "echo", one request at a time     reply N, or error TEXT for a wrong reply
//	respond   replies to "ask.NAME" with the request's payload
//	pull      reads and acks the consumer NAME of the stream JOBS    pull N
//	watch     watches all keys of the bucket STATE                   watch N
//	flood     publishes 5 MB a second to "flood"
//	count     counts its sent messages, every 500 ms (not nats.go)   count N
//	late      pulls after a message to "start" (only nats.js)        waits 1 when it has the consumer, pull N
//	fetch     pulls one batch (only nats.js)                         pull N, failed 1 after an error
//	ordered   reads JOBS with an ordered consumer (only nats.js)     pull N
package proxy_test

import (
	"context"
	"fmt"
	"os"
	"testing"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

func TestMain(m *testing.M) {
	cluster.Play()
	testenv.Play(map[string]func([]string) error{"client": beGoClient, "relay": beRelay})
	testenv.SideBySide(4)
	_, _ = natsjs.Install(context.Background()) // npm has no network after RunIsolated; the tests report an error
	os.Exit(fault.RunIsolated(func() int {
		var err error
		if programDir, err = os.MkdirTemp("", "vigil-proxy-"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(programDir)
		defer commands.Remove()
		return testenv.Run(m, testenv.ObjectStoreLeak...)
	}))
}
