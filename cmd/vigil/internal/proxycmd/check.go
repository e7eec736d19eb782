package proxycmd

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil/internal/output"
	"vigil/internal/proxy"
)

// runCheck prints a line for each server. One that works is enough, as it is for the proxy.
func (f *proxyFlags) runCheck(cmd *cobra.Command, cfg proxy.Config) error {
	results, err := proxy.Check(cmd.Context(), cfg)
	if err != nil {
		return explain(err)
	}
	err = errors.New("the proxy cannot use any server")
	for _, r := range results {
		if r.Loss == nil {
			err = nil
		}
		record := recordOf(r)
		line := printable(record.Text)
		if f.JSON {
			line = string(output.Encode(record))
		}
		fmt.Fprintln(cmd.OutOrStdout(), line)
	}
	return err
}

func recordOf(r proxy.CheckResult) output.Record {
	record := output.Record{Type: "note", Time: time.Now(), Server: r.Server}
	switch {
	case r.Loss != nil:
		record.Text, record.Error = fmt.Sprintf("cannot connect to %s: %v", r.Server, r.Loss), r.Loss.Error()
	case r.HasTLS:
		record.Text = r.Server + " answers, with TLS"
	default:
		record.Text = r.Server + " answers, without TLS"
	}
	return record
}
