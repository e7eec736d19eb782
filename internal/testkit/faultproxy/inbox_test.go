package faultproxy

import "testing"

func TestInboxPrefixes(t *testing.T) {
	const random, other = "K2tPwA0qyNQeFzVb7LmXc1", "Zr81hGuYx4TTcaO6pWd9Qe"
	known := newInboxes()
	for _, reply := range []string{"shop." + random + ".x7", "a.b." + random, "py." + random + "." + other, "replies.billing", random} {
		known.learn(reply)
	}
	for subject, want := range map[string]bool{
		"_INBOX.1":                      true,
		"shop." + other:                 true,
		"shop." + other + ".*":          true,
		"a.b." + other:                  true,
		"py." + other:                   true,
		"_INBOX_dev." + other:           true,
		"shop." + random + ".x7":        true,
		"shop." + random + ".commands":  false,
		"shop." + random + ".>":         false,
		"shop.>":                        false,
		"shop.changes_of_all_addresses": false,
		"devices." + other:              false,
		"replies.billing":               false,
		random:                          false,
	} {
		if got := known.isInbox(subject); got != want {
			t.Errorf("%s: got %t", subject, got)
		}
	}
}
