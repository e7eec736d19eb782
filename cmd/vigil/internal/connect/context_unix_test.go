//go:build unix

package connect

import (
	"os"
	"path/filepath"
	"testing"

	"vigil/internal/testenv"
)

// Only an unusable $HOME is ignored, and only if the user has named a server and no context.
func TestUnusableHome(t *testing.T) {
	dir := writeContexts(t, "", nil)
	closed := filepath.Join(dir, "closed")
	testenv.Must(t, os.Mkdir(closed, 0))
	testenv.Must(t, os.WriteFile(filepath.Join(dir, ".config"), nil, 0o600))
	for _, tc := range []struct {
		home, config, url, context string
		works                      bool
	}{
		{home: closed, url: "nats://a", works: true},
		{home: os.DevNull, url: "nats://a", works: true},
		{home: os.DevNull},
		{home: os.DevNull, url: "nats://a", context: "prod"},
		{home: closed, config: os.DevNull, url: "nats://a"},
		{home: dir, url: "nats://a"},
	} {
		t.Setenv("HOME", tc.home)
		t.Setenv("XDG_CONFIG_HOME", tc.config)
		t.Setenv("NATS_URL", tc.url)
		_, err := loadSettings(Settings{}, tc.context)
		if (err == nil) != tc.works {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
