package conf

import (
	"fmt"
	"strconv"
	"strings"

	"vigil/broker"
)

// mappings reads a map from subjects to new subjects. In place of a new subject, it can have a map with
// destination and weight, or a list of such maps.
func (r *reader) mappings(i item) (mappings []broker.Mapping) {
	t, ok := i.value.(*table)
	if !ok {
		r.errorf(i, "want { SUBJECT: NEW_SUBJECT }")
		return nil
	}
	for _, subject := range t.names {
		m := broker.Mapping{Subject: subject}
		entry := i.entry(subject, t.values[subject])
		switch value := entry.value.(type) {
		case []*node:
			for _, n := range value {
				m.To = r.mappedTo(m.To, item{entry.key, n})
			}
		case *table:
			m.To = r.mappedTo(m.To, entry)
		default:
			m.To = []broker.MappedTo{{Subject: r.text(entry), Percent: 100}}
		}
		r.checkRules(entry, broker.GlobalAccount, broker.AccountRules{Mappings: []broker.Mapping{m}})
		mappings = append(mappings, m)
	}
	return mappings
}

// checkRules reports the error of Config.Validate for an import or a mapping, with the line of its item. It
// reports nothing after another error, which may be the cause.
func (r *reader) checkRules(i item, account string, rules broker.AccountRules) {
	if len(r.problems) > 0 {
		return
	}
	// The default of MemoryBudget would read files of the system, for each rule.
	cfg := broker.Config{MemoryBudget: -1, Accounts: []broker.Account{{Name: account, Rules: &rules}}}
	if err := cfg.Validate(); err != nil {
		r.errorf(i, "%s", strings.TrimPrefix(err.Error(), fmt.Sprintf("broker: Accounts: %q: ", account)))
	}
}

// mappedTo reads a destination, and appends it to list. A destination with the key cluster is checked
// but left out, because this broker is in no cluster.
func (r *reader) mappedTo(list []broker.MappedTo, i item) []broker.MappedTo {
	var to broker.MappedTo
	var weight item
	cluster := false
	r.readMap(i, keys{
		{names: "destination dest", read: func(r *reader, i item) { to.Subject = r.text(i) }},
		{names: "weight", read: func(r *reader, i item) {
			weight = i
			text, ok := i.value.(string)
			if !ok {
				to.Percent = r.number(i, 0, 100)
				return
			}
			percent, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(text), "%")))
			if err != nil || percent < 0 || percent > 100 {
				r.errorf(i, "want a share such as 50%%")
			}
			to.Percent = percent
		}},
		{names: "cluster", read: func(r *reader, i item) { cluster = r.text(i) != "" }},
	})
	if weight.node == nil {
		r.errorf(i, "want a weight such as 50%%")
	}
	if cluster {
		return list
	}
	return append(list, to)
}
