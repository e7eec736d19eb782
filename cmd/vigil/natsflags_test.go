package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	stock "github.com/nats-io/nats-server/v2/server"
	"github.com/spf13/pflag"

	"vigil/broker"
)

// The flags for a login work as in nats-server.
func TestLoginFlags(t *testing.T) {
	for _, tc := range []struct{ flags, allowed, refused string }{
		{"--user ann --pass secret", `"user":"ann","pass":"secret"`, `"user":"ann","pass":"x"`},
		{"--auth secret", `"auth_token":"secret"`, `"user":"ann"`},
	} {
		r := runBroker(t, append([]string{"-p", "-1"}, strings.Fields(tc.flags)...)...)
		r.dial(t).exchange(t, "CONNECT {"+tc.refused+"}\r\n", "Authorization Violation")
		r.dial(t).exchange(t, "CONNECT {"+tc.allowed+"}\r\nPING\r\n", "PONG")
		if strings.Contains(r.errors.String(), "secret") {
			t.Errorf("the secret was printed: %s", r.errors.String())
		}
	}
	for flags, c := range map[natsFlags]broker.Config{
		{user: "ann"}:                            {},
		{password: "x"}:                          {},
		{token: "x", user: "ann", password: "x"}: {},
		{token: "x"}:                             {Users: []broker.User{{Name: "ann"}}},
	} {
		if err := flags.addLogin(&c); err == nil {
			t.Errorf("%+v is accepted", flags)
		}
	}
}

// Each flag of nats-server, with one or two dashes, sets a flag of its own or is refused by its name.
func TestAllFlagsOfNATSServer(t *testing.T) {
	theirs := flag.NewFlagSet("nats-server", flag.ContinueOnError)
	if _, err := stock.ConfigureOptions(theirs, nil, nil, nil, nil); err != nil {
		t.Fatal(err)
	}
	theirs.VisitAll(func(f *flag.Flag) {
		for _, dashes := range []string{"-", "--"} {
			args := []string{"broker", dashes + f.Name}
			if _, isBool := f.Value.(interface{ IsBoolFlag() bool }); !isBool {
				args = append(args, "17")
			}
			cmd, rest, err := rootCommand().Find(withLongFlags(args))
			if err != nil {
				t.Fatal(err)
			}
			cmd.SetErr(io.Discard)
			cmd.InitDefaultHelpFlag()
			if err := cmd.ParseFlags(rest); err != nil {
				if err = cmd.FlagErrorFunc()(cmd, err); !strings.Contains(err.Error(), " -"+f.Name+" is not supported: ") {
					t.Errorf("%s: %v", args, err)
				}
				continue
			}
			if cmd.Flags().NFlag() == 0 || cmd.Flags().NArg() > 0 {
				t.Errorf("%s is read as %s", args, rest)
			}
			cmd.Flags().Visit(func(set *pflag.Flag) {
				if value := set.Value.String(); !strings.HasPrefix(value, "17") && value != "true" {
					t.Errorf("%s sets --%s to %q", args, set.Name, value)
				}
			})
		}
	})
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
		if err := b.flags.Parse(withLongFlags(append([]string{"broker", "-c", path}, strings.Fields(line)...))[1:]); err != nil {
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
