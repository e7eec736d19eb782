package matrix

import (
	"slices"

	"vigil/internal/lab"
)

// explanation explains the name of a result, client or fault in the report.
type explanation struct{ Name, About string }

// resultsExplained explains the texts of summary.tableText and summary.details.
var resultsExplained = []explanation{
	{"n s", "the time from the beginning of the fault until the client detected it"},
	{"(n s)", "not detected during the fault; the time is computed from the client's settings"},
	{"undetected", "not detected during the fault, and no time can be computed"},
	{"never", "with its settings, the client never detects the fault"},
	{"quiet", "the broker was alive, and the client raised no false alarm"},
	{"kept", "the client reported a silent broker, but kept the connection until it worked again"},
	{"n false", "false alarms: the client closed n working connections"},
	{"n closed", "the broker closed n connections, such as those of a slow consumer"},
	{"back at n s", "without its own detection, the client received again n s after the fault began; with repeats, the latest time"},
	{"missed n", "in a cluster, the client missed n messages; with repeats, the highest number"},
}

// contendersExplained explains the clients in the cells.
func contendersExplained(cells []Cell) (all []explanation) {
	for _, name := range contendersIn(cells) {
		about := "your program; the lab sees only its connections"
		if c, err := lab.ContenderNamed(name); err == nil {
			about = c.About + "; computed detection time: " + c.MaxDetectionText
		}
		all = append(all, explanation{name, about})
	}
	return all
}

// faultsExplained explains the faults in the cells.
func faultsExplained(cells []Cell) (all []explanation) {
	for _, k := range faultKinds() {
		if slices.ContainsFunc(cells, func(c Cell) bool { return c.Fault == k.name }) {
			all = append(all, explanation{k.name, k.about})
		}
	}
	return all
}
