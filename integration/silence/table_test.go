// Package silence_test is the table of silences: no outage may leave a program worse off than with plain nats.go.
//
// A scene is one fault on one path, with or without TLS. In each scene, every program runs with every client at a real
// nats-server, all at the same time and with default settings. Each such run is a cell. The cell with plain nats.go is the
// twin of the other three.
//
//	faults_test.go     what happens to the server or the network, and on which paths
//	programs_test.go   what the program does meanwhile
//	clients_test.go    plain nats.go, Vigil's clients, the guard, and nats.go behind the proxy
//	judge_test.go      when a cell fails
//	prices_test.go     the cells in which Vigil is worse on purpose, each with its reason
//
// TestInMemory runs the scenes in virtual time. TestOnHosts runs them in network namespaces, with the kernel's TCP: its
// backoff, its resets and its TCP_INFO. A subtest has the name fault/path/encryption/program/client, so this runs one scene:
//
//	go test -v -tags slow ./integration/silence -run OnHosts/^cut$/direct/plain -all
package silence_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"vigil/internal/testenv"
)

// path is the way from the clients to a server. A fault of the network is always at the server's machine.
type path string

const (
	direct path = "direct"
	// balancer is a relay on the server's machine. After a cut, it acknowledges data even if the server has closed its side.
	balancer path = "balancer"
	// sidecar is a relay on the clients' machine. It acknowledges all data during a cut.
	sidecar path = "sidecar"
)

// scene is a row of the table.
type scene struct {
	fault  *outage
	path   path
	hasTLS bool
}

func (s scene) String() string {
	encryption := "plain"
	if s.hasTLS {
		encryption = "TLS"
	}
	return fmt.Sprintf("%s/%s/%s", s.fault.name, s.path, encryption)
}

// scenes returns all scenes of a kind of network.
func scenes(kind networkKind) (all []scene) {
	for _, f := range faults {
		paths := []path{direct, balancer, sidecar}
		if f.onlyPath != "" {
			paths = []path{f.onlyPath}
		}
		if f.only == anyNetwork || f.only == kind {
			for _, p := range paths {
				all = append(all, scene{f, p, false}, scene{f, p, true})
			}
		}
	}
	return all
}

// The quick tests take every fifth pair of a fault and a path, and the faults with a cluster. Every other pair has TLS.
func TestInMemory(t *testing.T) {
	all := scenes(inMemory)
	for i, s := range all {
		pair := i / 2
		hasCluster := s.fault == diesAfterCut || s.fault == standbyAnswersFirst
		isQuick := (pair%5 == 0 || hasCluster) && s.hasTLS == (pair%2 == 1)
		if !isQuick && !testenv.All() {
			continue
		}
		t.Run(s.String(), func(t *testing.T) {
			var records []record
			inBubble(t, func(t *testing.T) { records = play(t, s, newMemory(t, s)) })
			judgeAll(t, s, inMemory, records)
		})
	}
}

// inBubble runs f in virtual time. No other test may run meanwhile, because of nats.go's pool of timers.
func inBubble(t *testing.T, f func(*testing.T)) {
	emptyPools()
	defer emptyPools()
	synctest.Test(t, f)
}
