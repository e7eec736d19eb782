package client

import "testing"

// Programs of different releases must derive the same ID.
func TestReplaceForwardedID(t *testing.T) {
	blockOf := func(id string) string { return "NATS/1.0\r\nNats-Msg-Id: " + id + "\r\nA: b\r\n\r\n" }
	for id, want := range map[string]string{
		"01234567-89ab-8cde-8000-000001234567": "086e4d65-e211-8f76-8000-0000fe3a904c",
		"order-7":                              "order-7",
	} {
		block, data := []byte(blockOf(id)), []byte("apples")
		ReplaceForwardedID(block, "items", data)
		if string(block) != blockOf(want) {
			t.Errorf("%s: got %q", id, block)
		}
		allocs := testing.AllocsPerRun(100, func() { ReplaceForwardedID(block, "items", data) })
		if allocs > 0 {
			t.Errorf("%s: %v allocations", id, allocs)
		}
	}
}
