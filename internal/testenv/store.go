package testenv

import (
	"os"
	"strings"
	"testing"
)

// NoDefaultStore is an environment variable that names a directory that cannot be created. With it, a broker with streams
// and without a store_dir fails with "mkdir /dev/null: not a directory". Otherwise that broker would open the user's store,
// or move an earlier one out of the directory for temporary files; another HOME does not prevent this move.
//
// Each test process has the variable. A test that starts vigil with an environment of its own must add it.
const NoDefaultStore = "VIGIL_STORE_DIR=" + os.DevNull + "/store"

func init() {
	if !testing.Testing() {
		return
	}
	name, value, _ := strings.Cut(NoDefaultStore, "=")
	if err := os.Setenv(name, value); err != nil {
		panic(err)
	}
}
