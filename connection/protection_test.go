package connection

import "testing"

// Health checks show these names, so they must not change.
func TestProtectionNames(t *testing.T) {
	for p, want := range map[Protection]string{
		ProtectionOff: "off", ProtectionPending: "pending", Protected: "protected", Unprotected: "unprotected", 9: "Protection(9)",
	} {
		if got := p.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
