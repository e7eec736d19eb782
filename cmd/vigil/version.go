package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"vigil/broker"
	"vigil/internal/cli"
)

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version, the commit and the version of Go",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "%sthe broker reports nats-server version %s to clients\n", cli.About("vigil"), broker.Version)
			return err
		},
	}
}
