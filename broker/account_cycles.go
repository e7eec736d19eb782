package broker

//vigil:pure

// importGroups numbers the accounts so that two have the same number if chains of service imports lead from each to the
// other, whatever the subjects. A cycle never leaves such a group. This is Tarjan's algorithm for strongly connected
// components, which takes linear time.
func importGroups(accounts []Account) map[string]int {
	exporters := make(map[string][]string)
	for _, a := range accounts {
		if a.Rules == nil {
			continue
		}
		for _, i := range a.Rules.Imports {
			if i.Service {
				exporters[a.Name] = append(exporters[a.Name], i.Account)
			}
		}
	}
	groups := make(map[string]int)
	order := make(map[string]int) // of the visits, from 1
	var open []string             // visited, and in no group yet
	// visit returns the lowest order among the open accounts that name reaches.
	var visit func(name string) int
	visit = func(name string) int {
		own, start := len(order)+1, len(open)
		order[name], open = own, append(open, name)
		lowest := own
		for _, exporter := range exporters[name] {
			if order[exporter] == 0 {
				lowest = min(lowest, visit(exporter))
			} else if groups[exporter] == 0 {
				lowest = min(lowest, order[exporter])
			}
		}
		if lowest == own {
			for _, member := range open[start:] {
				groups[member] = own
			}
			open = open[:start]
		}
		return lowest
	}
	for _, a := range accounts {
		if order[a.Name] == 0 {
			visit(a.Name)
		}
	}
	return groups
}
