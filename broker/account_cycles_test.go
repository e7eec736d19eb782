package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"vigil/internal/testenv"
)

func serviceImport(exporter int, subject string) Import {
	return Import{Account: fmt.Sprint(exporter), Subject: subject, Service: true}
}

// Each step of the search allocates, so the allocations measure its work.
func TestCycleCheckIsLinear(t *testing.T) {
	for name, order := range map[string]func([]Account){
		"exporters first": func([]Account) {},
		"importers first": slices.Reverse[[]Account],
		"swapped pairs": func(list []Account) {
			for i := 1; i < len(list); i += 2 {
				list[i-1], list[i] = list[i], list[i-1]
			}
		},
	} {
		work := func(n int) float64 {
			var cfg Config
			for i := range n {
				cfg.Accounts = append(cfg.Accounts, Account{Name: fmt.Sprint(i + 1), Rules: &AccountRules{Imports: []Import{serviceImport(i, "help")}}})
			}
			order(cfg.Accounts)
			return testing.AllocsPerRun(1, func() { testenv.Must(t, cfg.validateAccounts()) })
		}
		if few, many := work(100), work(1000); many > 15*few {
			t.Errorf("%s: %v allocations for a chain of 100 accounts, %v for 1000", name, few, many)
		}
	}
}

// The search within groups finds the same cycles as a search among all accounts.
func TestCycleCheckLikeFullSearch(t *testing.T) {
	subjects := []string{"a.x", "a.y", "a.*", "b", ">"}
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		const n = 7
		var cfg Config
		earlier, hasCycle := make(map[string]compiledRules), false
		for _, i := range r.Perm(n) {
			a := Account{Name: fmt.Sprint(i), Rules: new(AccountRules)}
			for range r.IntN(3) {
				a.Rules.Imports = append(a.Rules.Imports, serviceImport((i+1+r.IntN(n-1))%n, subjects[r.IntN(len(subjects))]))
			}
			cfg.Accounts = append(cfg.Accounts, a)
			rules, _ := compileRules(a.Name, a.Rules)
			errs := rules.removeCycles(a.Name, earlier)
			earlier[a.Name], hasCycle = rules, hasCycle || len(errs) > 0
		}
		if err := cfg.validateAccounts(); (err != nil) != hasCycle {
			t.Fatalf("seed %d: error %v; the full search finds a cycle: %v", seed, err, hasCycle)
		}
	}
}
