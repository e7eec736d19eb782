package metric

import "vigil/connection"

// Reports returns the current report of each client.
func Reports(clients []connection.Reporter) []connection.Report {
	all := make([]connection.Report, len(clients))
	for i, c := range clients {
		all[i] = c.Report()
	}
	return all
}
