package subscriber

import (
	"testing"

	"vigil/internal/testsupport/testenv/clientconfig"
)

func TestClientConfigHasAllSettings(t *testing.T) { clientconfig.Check(t, Config.clientConfig) }
