//go:build slow

package bench

import (
	"os"
	"strconv"
	"testing"

	"vigil/cmd/vigil-lab/internal/bench/client"
	"vigil/cmd/vigil-lab/internal/bench/herd"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// The bench starts the test binary as its contenders.
func TestMain(m *testing.M) {
	testenv.Play(map[string]func(args []string) error{
		lab.ServeCommand: func(args []string) error { // NAME [ADDRESS|tls|websocket]
			addr := "127.0.0.1:0"
			var options lab.ServeOptions
			switch {
			case len(args) < 2:
			case args[1] == "tls":
				options.TLS = true
			case args[1] == "websocket":
				options.WebSocket = true
			default:
				addr = args[1]
			}
			return lab.Serve(args[0], addr, options, os.Stdout)
		},
		"store": func(args []string) error { // NAME DIRECTORY
			return lab.Serve(args[0], "127.0.0.1:0", lab.ServeOptions{Store: args[1]}, os.Stdout)
		},
		client.Command: func(args []string) error { return client.Run(args[0], args[1], args[2], os.Stdout) },
		herd.Command: func(args []string) error {
			n, err := strconv.Atoi(args[1])
			if err != nil {
				return err
			}
			return herd.Run(args[0], n, args[2], os.Stdout)
		},
		RelayCommand: func(args []string) error { return ServeRelay(args[0], os.Stdout) },
	})
	testenv.SideBySide(4)
	os.Exit(testenv.Run(m))
}

// contender returns this program as a broker.
func contender(name string) Contender {
	return Contender{Name: name, Command: func(o Options) fault.Command {
		args := []string{lab.ServeCommand, name}
		if o.Secure {
			args = append(args, "tls")
		}
		if o.WebSocket {
			args = append(args, "websocket")
		}
		return fault.Command{Args: args}
	}}
}

// keeper returns this program as a broker with streams.
func keeper(name string) Contender {
	return Contender{Name: name, Kind: Streams, Command: func(o Options) fault.Command {
		return fault.Command{Args: []string{"store", name, o.StoreDir}}
	}}
}

// relay returns this program as the relay.
func relay() Contender {
	return Contender{Name: "relay", Kind: Bytes, Command: func(Options) fault.Command {
		return fault.Command{Args: []string{RelayCommand, "127.0.0.1:0"}}
	}}
}

// using returns this program as a client of the library name.
func using(name string) Contender {
	return Contender{Name: name, Kind: Client, Command: func(o Options) fault.Command {
		return fault.Command{Args: []string{client.Command, name, o.Role, o.Broker}}
	}}
}
