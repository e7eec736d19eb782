package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// plainSwitch hides the method IsBoolFlag, for which pflag's help adds "[=true|false]" to the name of a switch.
type plainSwitch struct{ pflag.Value }

// showPlainSwitches makes the help of all commands show a switch by its name only.
func showPlainSwitches(root *cobra.Command) {
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		hideValues := func(f *pflag.Flag) {
			if f.Value.Type() == "bool" {
				f.Value = plainSwitch{f.Value}
			}
		}
		cmd.LocalFlags().VisitAll(hideValues)
		cmd.InheritedFlags().VisitAll(hideValues)
		help(cmd, args)
	})
}
