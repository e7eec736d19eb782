//go:build slow

package brokercmd

import (
	"flag"
	"io"
	"strings"
	"testing"

	stock "github.com/nats-io/nats-server/v2/server"
	"github.com/spf13/pflag"
)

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
			cmd, rest, err := rootCommand().Find(WithLongFlags(args))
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
