package main

import (
	"cmp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"vigil/cmd/vigil/internal/proxycmd"
	"vigil/internal/testenv"
)

// A flag adds up if its help describes a list. For the others, the last value wins.
func TestFlagsGivenTwice(t *testing.T) {
	for commands := []*cobra.Command{rootCommand()}; len(commands) > 0; commands = commands[1:] {
		cmd := commands[0]
		commands = append(commands, cmd.Commands()...)
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			isList := strings.Contains(f.Usage, "commas") || strings.Contains(f.Usage, ",...") || strings.Contains(f.Usage, "may be repeated")
			err := cmd.Flags().Parse([]string{"--" + f.Name + "=first:1", "--" + f.Name + "=second:2"})
			if isText := err == nil && f.NoOptDefVal == ""; !isText && !isList { // a number or a switch
				return
			}
			if got := f.Value.String(); strings.Contains(got, "first") != isList || !strings.Contains(got, "second") {
				t.Errorf("%s --%s is %q, error %v", cmd.CommandPath(), f.Name, got, err)
			}
		})
	}
}

func TestEachFlagOfTheProxyHasAVariable(t *testing.T) {
	proxycmd.Proxy().Flags().VisitAll(func(f *pflag.Flag) {
		if !strings.Contains(f.Usage, "$VIGIL_PROXY_") {
			t.Errorf("--%s: %s", f.Name, f.Usage)
		}
	})
}

func TestCorrectFlags(t *testing.T) {
	const same = ""
	for line, want := range map[string]string{
		"sub jobs -queue workers":            "sub jobs --queue workers",
		"reply jobs -queue=workers":          "reply jobs --queue=workers",
		"stream add S -subjects a -server b": "stream add S --subjects a --server b",
		"broker -config nats.conf":           "broker --config nats.conf",
		"sub jobs --durable --all":           "sub jobs --durable",
		"sub jobs -durable -all":             "sub jobs --durable",
		"sub jobs -q -t":                     "sub jobs -q",
		"sub jobs --durable=--all":           same,
		"sub jobs --queue -workers":          same,
		"sub jobs -qworkers":                 same,
		"sub jobs --durable":                 same,
		"pub jobs x --user --password":       same,
		"pub jobs x --password -quiet":       same,
		"pub jobs -- -quiet":                 same,
		"pub jobs -":                         same,
		"unknown -queue":                     same,
	} {
		got := strings.Join(correctFlags(rootCommand(), strings.Fields(line)), " ")
		if want = cmp.Or(want, line); got != want {
			t.Errorf("vigil %s is read as %q, want %q", line, got, want)
		}
	}
}

// The consumer would get the name --all. In a work queue, it would lock the real worker out.
func TestFlagIsNoNameOfAConsumer(t *testing.T) {
	p := newShell(t).start("sub jobs --durable --all --server nats://127.0.0.1:" + strconv.Itoa(testenv.Port(t)))
	_ = p.cmd.Wait()
	if status := p.cmd.ProcessState.ExitCode(); status != 2 {
		t.Errorf("the status is %d, want 2", status)
	}
}
