package output

import (
	"fmt"
	"os"
)

// PrintLine writes a line to standard output.
func PrintLine(line string) error {
	if _, err := fmt.Fprintln(os.Stdout, line); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return nil
}

// ClearScreen clears a terminal and moves the cursor to the first line (ECMA-48).
const ClearScreen = "\x1b[2J\x1b[H"

// Clock is the format for the time of day.
const Clock = "15:04:05.000"
