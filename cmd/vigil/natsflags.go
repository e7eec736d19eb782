package main

import (
	"strings"

	"github.com/spf13/pflag"

	"vigil/broker"
	"vigil/internal/cli"
)

// natsFlags are flags for people who have a command line for nats-server.
type natsFlags struct {
	user, password, token string
	trace                 bool
	signal                string
}

func (n *natsFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&n.user, "user", "", "user that clients must log in as, with --pass; other users of this machine can read both")
	flags.StringVar(&n.password, "pass", "", "password for --user")
	flags.StringVar(&n.token, "auth", "", "token with which clients must log in; other users of this machine can read it")
	flags.BoolVarP(&n.trace, "trace", "V", false, "has no effect: messages are never logged")
	flags.StringVar(&n.signal, "signal", "", "send `signal[=PID]` to a running broker and exit: reload, reopen, ldm, quit, term or stop; PID can be a pid file; also -sl")
}

// addLogin adds the login of the flags to a configuration.
func (n *natsFlags) addLogin(c *broker.Config) error {
	switch {
	case n.user == "" && n.password == "" && n.token == "":
		return nil
	case len(c.Users) > 0:
		return cli.Usagef("--user, --pass, --auth: the configuration file has users already")
	case n.token != "" && n.user+n.password != "":
		return cli.Usagef("--auth cannot be combined with --user and --pass")
	case n.token != "":
		c.Users = []broker.User{{Proof: broker.Token(n.token)}}
	case n.user == "" || n.password == "":
		return cli.Usagef("--user and --pass: want both")
	default:
		c.Users = []broker.User{{Name: n.user, Proof: broker.Password(n.password)}}
	}
	return nil
}

// shortFlags are nats-server's flags with two letters, without the dashes.
var shortFlags = map[string]string{"js": "--jetstream", "sd": "--store_dir", "sl": "--signal"}

// withLongFlags rewrites the arguments of vigil broker, so that flags can be written as for nats-server:
// with one dash, as in -config nats.conf. pflag accepts long flags only with two.
func withLongFlags(args []string) []string {
	if len(args) == 0 || args[0] != "broker" {
		return args
	}
	known := newBrokerFlags().flags
	long := make([]string, len(args))
	for i, arg := range args {
		long[i] = arg
		withoutDash, dashed := strings.CutPrefix(arg, "-") // --config becomes -config, which Lookup does not find
		name, _, _ := strings.Cut(withoutDash, "=")
		short := strings.TrimPrefix(name, "-")
		switch {
		case dashed && shortFlags[short] != "":
			long[i] = shortFlags[short] + strings.TrimPrefix(withoutDash, name)
		case name == "log": // stays invalid: nats-server's -log names the log file, but vigil's --log is a boolean
		case dashed && len(name) > 1 && known.Lookup(name) != nil:
			long[i] = "-" + arg
		}
	}
	return long
}
