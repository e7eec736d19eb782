//go:build slow

package conf

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	stock "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"vigil/broker/login"
)

// The system account must be the one in the operator's JWT, as in nats-server.
func TestSystemAccountOfOperator(t *testing.T) {
	key := func(pair nkeys.KeyPair, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		name, _ := pair.PublicKey()
		return name
	}
	operator, err := nkeys.CreateOperator()
	system, other := key(nkeys.CreateAccount()), key(nkeys.CreateAccount())
	claims := jwt.NewOperatorClaims(key(operator, err))
	claims.SystemAccount = system
	text, err := claims.Encode(operator)
	if err != nil {
		t.Fatal(err)
	}
	account, err := jwt.NewAccountClaims(system).Encode(operator)
	if err != nil {
		t.Fatal(err)
	}
	for named, ok := range map[string]bool{"": true, "system_account: " + system: true, "system_account: " + other: false} {
		path := write(t, "nats.conf", fmt.Sprintf("operator: %s\nresolver: MEMORY\n%s\nresolver_preload: {%s: %s}", text, named, system, account))
		f, err := Read(path)
		if ok && (err != nil || f.Broker.SystemAccount != system) || !ok && (err == nil || !strings.Contains(err.Error(), ":3: system_account: want")) {
			t.Errorf("%q: %v", named, err)
		}
		o, err := stock.ProcessConfigFile(path)
		if err != nil {
			t.Fatal(err)
		}
		o.NoLog, o.NoSigs, o.DontListen = true, true, true
		if _, err := stock.NewServer(o); (err == nil) != ok {
			t.Errorf("%q: nats-server: %v", named, err)
		}
	}
}

// hard_delete has nats-server's default, and causes a warning where nats-server refuses it.
func TestHardDelete(t *testing.T) {
	for settings, want := range map[string]string{
		"type: full, allow_delete: true":                     "renames",
		"type: full, allow_delete: true, hard_delete: false": "renames",
		"type: full, allow_delete: true, hard_delete: true":  "deletes",
		"type: cache":                                          "deletes",
		"type: full, hard_delete: false":                       "warns",
		"type: cache, hard_delete: true":                       "warns",
		`type: full, allow_delete: true, hard_delete: "false"`: "warns",
	} {
		text := fmt.Sprintf("resolver {dir: %q, %s}", t.TempDir(), settings)
		top, err := newSources().load(write(t, "nats.conf", text), nil)
		if err != nil {
			t.Fatal(err)
		}
		r := &reader{file: new(File)}
		r.readMap(item{node: &node{value: top}}, topKeys)
		got := "renames"
		if len(r.file.Warnings) > 0 {
			got = "warns"
		} else if r.trust.accounts.(login.Kept).HardDelete {
			got = "deletes"
		}
		if got != want || len(r.problems) > 0 {
			t.Errorf("%s: %s, want %s; errors %v", settings, got, want, r.problems)
		}
	}
}
