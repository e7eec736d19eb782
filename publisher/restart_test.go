package publisher_test

import (
	"testing"

	"vigil/internal/client"
	"vigil/publisher"
)

func TestCloseOutlastsTheWaitAfterRestart(t *testing.T) {
	if client.RestartWait >= publisher.DefaultCloseTimeout {
		t.Errorf("Close waits %v, but messages stay queued for %v", publisher.DefaultCloseTimeout, client.RestartWait)
	}
}
