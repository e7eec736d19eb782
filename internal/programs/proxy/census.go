package proxy

import (
	"fmt"
	"io"
	"time"

	"vigil/internal/moment"
)

// census describes the programs, whereas the status describes their connections.
type census struct {
	loggedIn, missing int
	byName            map[string]int // the clients that are logged in, or hang
	hangsSince        time.Time      // of the client that has hung for the longest time
}

func (n *census) add(id identity, hangsSince time.Time) {
	n.byName[id.Name]++
	n.hangsSince = moment.First(n.hangsSince, hangsSince)
}

// writeMetrics writes the census in Prometheus's format. expected is Config.Expected.
func (n *census) writeMetrics(w io.Writer, expected []string) {
	const head = "# HELP %[1]s %s\n# TYPE %[1]s gauge\n"
	fmt.Fprintf(w, head+"%[1]s %[3]d\n", "vigil_proxy_clients", "Clients that are logged in.", n.loggedIn)
	fmt.Fprintf(w, head+"%[1]s %[3]d\n", "vigil_proxy_missing_clients", "Clients that have not reconnected after a loss, although a server answers.", n.missing)
	if len(expected) > 0 {
		fmt.Fprintf(w, head, "vigil_proxy_program_clients", "Clients with a name from --expect.")
	}
	for _, name := range expected { // Go and Prometheus quote printable strings in the same way
		fmt.Fprintf(w, "vigil_proxy_program_clients{program=%q} %d\n", name, n.byName[name])
	}
}
