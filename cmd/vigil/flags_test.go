package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"vigil/cmd/vigil/internal/proxycmd"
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
