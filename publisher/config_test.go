package publisher

import (
	"testing"

	"vigil/internal/testenv/clientconfig"
)

func TestClientConfigHasAllSettings(t *testing.T) { clientconfig.Check(t, Config.clientConfig) }
