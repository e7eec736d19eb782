package broker

import (
	"fmt"
	"slices"
	"testing"
)

// The broker forgets an account that a reload has removed. So neither its memory nor the cost of a
// reload grows with the number of reloads.
func TestReloadForgetsAccounts(t *testing.T) {
	config := func(importer string) Config {
		return Config{
			Port:     RandomPort,
			Users:    []User{{Name: "u", Proof: Password("p"), Account: importer}},
			Accounts: []Account{{Name: importer, Rules: &AccountRules{Imports: []Import{{Account: "SHOP", Subject: "stock", Service: true}}}}},
		}
	}
	b := startTest(t, config("A"))
	b.accounts.keep("STREAMS") // as a participant does
	for i := range 3 {
		if err := b.Reload(config(fmt.Sprint("B", i))); err != nil {
			t.Fatal(err)
		}
	}
	var names []string
	for _, table := range b.accounts.all() {
		names = append(names, table.name)
	}
	if want := []string{GlobalAccount, "B2", "SHOP", "STREAMS"}; !slices.Equal(names, want) {
		t.Errorf("accounts %q, want %q", names, want)
	}
	if n, rules := len(b.accounts.byNumber), len(b.accounts.rules); n != len(names) || rules != 1 {
		t.Errorf("%d accounts by number and %d with rules, want %d and 1", n, rules, len(names))
	}
}
