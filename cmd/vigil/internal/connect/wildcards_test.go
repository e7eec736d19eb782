package connect

import "testing"

func TestFalseWildcard(t *testing.T) {
	for subject, want := range map[string]string{
		"jobs*": "jobs*", "jobs>": "jobs>", "jobs.**": "**", "jobs.#": "#", "*.+.new": "+", "jobs/#": "jobs/#",
		"jobs.*.>": "", ">": "", "lang.c#": "", "sms.+4930": "", "chat.#go": "",
	} {
		if got, found := FalseWildcard(subject); got != want || found != (want != "") {
			t.Errorf("%s: got %q, %t, want %q", subject, got, found, want)
		}
	}
}
