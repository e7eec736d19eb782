package conf

import (
	"fmt"
	"os"
	"strings"
)

// InContainer reports whether the environment variable VIGIL_CONTAINER is true, such as 1, true or yes. [Read] then opens
// the ports without an address to other machines. For a value that is neither true nor false, InContainer returns false
// and an error, which Read adds to File.Warnings.
func InContainer() (bool, error) {
	value := os.Getenv("VIGIL_CONTAINER")
	switch strings.ToLower(strings.Trim(value, "\"' \t\r\n")) { // docker's --env-file keeps quotes
	case "1", "t", "true", "y", "yes", "on":
		return true, nil
	case "", "0", "f", "false", "n", "no", "off":
		return false, nil
	}
	return false, fmt.Errorf("VIGIL_CONTAINER is %q, which counts as 0; write 1 to open a file's ports to other machines, or 0", value)
}
