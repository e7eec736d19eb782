package main

import (
	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/experiments"
	"vigil/internal/cli"
	"vigil/internal/lab/fault"
)

// registerMode adds the flag --mode.
func registerMode(cmd *cobra.Command, mode *fault.Mode) {
	cmd.Flags().StringVar((*string)(mode), "mode", "", "how to simulate the power loss: packets-dropped, or proxy, which needs no network namespaces (default packets-dropped if the kernel allows it)")
}

// registerTLS adds the flag --tls.
func registerTLS(cmd *cobra.Command, withTLS *bool) {
	cmd.Flags().BoolVar(withTLS, "tls", false, "the servers require TLS and a login from their clients")
}

// runInMode calls f with the wanted mode, or for "" with the best one that works here. If that is only the proxy, f also
// gets the reason.
func runInMode(want fault.Mode, f func(mode fault.Mode, reason error) error) error {
	run := func() error {
		mode, reason, err := experiments.ChooseMode(want)
		if err != nil {
			return err
		}
		return f(mode, reason)
	}
	switch want {
	case fault.Proxied:
		return run()
	case "", fault.PacketsDropped:
		return runIsolated(run)
	}
	return cli.Usagef("unknown mode %q: want %s or %s", want, fault.PacketsDropped, fault.Proxied)
}
