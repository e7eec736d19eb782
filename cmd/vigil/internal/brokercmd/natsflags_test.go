package brokercmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/bcrypt"

	"vigil/broker"
	"vigil/broker/login"
)

// rootCommand returns the program with only the commands of this package.
func rootCommand() *cobra.Command {
	root := &cobra.Command{Use: "vigil"}
	root.AddCommand(Broker(), BrokerForTests())
	return root
}

func TestWrongLoginFlags(t *testing.T) {
	for flags, c := range map[natsFlags]broker.Config{
		{user: "ann"}:                            {},
		{token: "y"}:                             {Login: new(login.Operator)},
		{user: "ann", password: "y"}:             {Login: new(login.Operator)},
		{password: "x"}:                          {},
		{token: "x", user: "ann", password: "x"}: {},
		{token: "x"}:                             {Users: []broker.User{{Name: "ann"}}},
	} {
		if err := flags.addLogin(&c); err == nil {
			t.Errorf("%+v is accepted", flags)
		}
	}
}

// The flags for the log's times and the advertised address override the file.
func TestFlagsOverrideLogTime(t *testing.T) {
	path := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(path, []byte("logtime: false\nclient_advertise: a"), 0o600); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"":                                   "true false a:0",
		"-client_advertise [::1]":            "true false [::1]:0",
		"-T -logtime_utc":                    "false true a:0",
		"-logtime=false -client_advertise b": "true false b:0",
	} {
		b := newBrokerFlags()
		if err := b.flags.Parse(WithLongFlags(append([]string{"broker", "-c", path}, strings.Fields(line)...))[1:]); err != nil {
			t.Fatal(err)
		}
		c, err := b.config(nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.log.NoTime, c.log.UTC, " ", c.Advertise); got != want {
			t.Errorf("%q: %s, want %s", line, got, want)
		}
	}
}

// The broker accepts long flags with one dash, as nats-server does.
func TestFlagsWithOneDash(t *testing.T) {
	for line, want := range map[string]string{
		"broker -config a.conf -js -sd /data":  "broker --config a.conf --jetstream --store_dir /data",
		"broker -config=a.conf -http_port=1":   "broker --config=a.conf --http_port=1",
		"broker --js -DV -sd=/data -sl=reload": "broker --jetstream -D -V --store_dir=/data --signal=reload",
		"broker -p 1 -p4222 -D --port -1":      "broker -p 1 -p4222 -D --port -1",
		"broker -log x -nothing - --":          "broker --log_file x -nothing - --",
		"broker --log x --log=y -log=z":        "broker --log_file x --log_file=y --log_file=z",
		"broker --log --log=false --log":       "broker --log --log=false --log",
		"broker -logtime --p 1 --DVV=false":    "broker --logtime -p 1 -D=false -V=false",
		"broker --pass -js -Dn -tls -nx -js":   "broker --pass -js -Dn -tls -nx --jetstream",
		"broker --log false --log=off":         "broker --log false --log=off",
		"broker -tc a.conf -- -js":             "broker -tc a.conf -- -js",
		"sub -config x":                        "sub -config x",
	} {
		if got := strings.Join(WithLongFlags(strings.Fields(line)), " "); got != want {
			t.Errorf("%s: got %s", line, got)
		}
	}
}

func TestHashInLoginFlags(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for _, flags := range []natsFlags{{user: "ann", password: string(hash)}, {token: string(hash)}} {
		var c broker.Config
		if err := flags.addLogin(&c); err != nil {
			t.Fatal(err)
		}
		for given, want := range map[string]bool{"secret": true, string(hash): false} {
			if got := c.Users[0].Proof.Proves(&broker.Credentials{Password: given, Token: given}); got != want {
				t.Errorf("%+v: %q logs in: %t", flags, given, got)
			}
		}
	}
}

func TestEmptyLoginFlags(t *testing.T) {
	for _, flag := range []string{"--user", "--pass", "--auth", "--config"} {
		b := newBrokerFlags()
		if err := b.flags.Parse([]string{flag, ""}); err != nil {
			t.Fatal(err)
		}
		_, err := b.config(nil)
		if err == nil || !strings.Contains(err.Error(), flag+" is empty") {
			t.Errorf("%s: %v", flag, err)
		}
	}
}
