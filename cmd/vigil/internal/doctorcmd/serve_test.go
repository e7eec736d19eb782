package doctorcmd

import "testing"

func TestPageAddress(t *testing.T) {
	for text, want := range map[string]string{
		"": defaultPageAddress, "8080": "127.0.0.1:8080", ":8080": "127.0.0.1:8080", "0.0.0.0:8080": "0.0.0.0:8080", "[::1]:0": "[::1]:0", "box:80": "box:80",
		"orders.new": "", "box": "", "box:http": "", "1:2:3": "", "99999": "", "-1": "",
	} {
		if got, err := pageAddress(text); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}
