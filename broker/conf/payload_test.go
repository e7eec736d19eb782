package conf

import (
	"fmt"
	"strings"
	"testing"
)

func TestLargeMaxPayloadIsLowered(t *testing.T) {
	for text, wantsWarning := range map[string]bool{
		"max_payload: 64MB":                      false,
		"max_payload: -1":                        false,
		"max_payload: 67108865":                  true,
		"max_payload: 100MB\nmax_pending: 200MB": true,
	} {
		f, err := Read(write(t, "nats.conf", text))
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if warnings := fmt.Sprint(f.Warnings); f.Broker.MaxPayload != 64<<20 || strings.Contains(warnings, "at most 64 MiB") != wantsWarning {
			t.Errorf("%s: the limit is %d, and the warnings are %s", text, f.Broker.MaxPayload, warnings)
		}
	}
}
