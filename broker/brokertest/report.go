package brokertest

import (
	"flag"
	"os"
	"regexp"
	"testing"
)

// report logs the latest events after a test has failed, unless an error of this broker has already
// contained them. It writes the complete timeline and the transcripts to a file, and logs the file's name.
func (b *Broker) report(t testing.TB) {
	t.Helper()
	brief := b.proxy.Brief()
	if brief == "" {
		t.Logf("brokertest: no client has connected to %s", b.URL())
		return
	}
	all := b.proxy.Timeline() + "\noperations, > to the broker, < to the client:\n" + b.proxy.Transcript("") + "\n"
	name, err := save(t, all)
	if err != nil {
		t.Logf("brokertest: %v\n%s", err, all)
		return
	}
	isFirst := b.proxy.MarkReported()
	if isFirst {
		t.Logf("brokertest: %s", brief)
	}
	t.Logf("brokertest: complete timeline and transcripts of %s: %s", b.URL(), name)
}

// unusual matches characters that should not be in a file name.
var unusual = regexp.MustCompile(`[^A-Za-z0-9_.-]+`)

// save writes text to a file that is kept after the test, and returns the file's name. With go test
// -artifacts the file is one of the test's artifacts. Otherwise it is in the directory for temporary
// files.
func save(t testing.TB, text string) (name string, err error) {
	var dir string
	if artifacts := flag.Lookup("test.artifacts"); artifacts != nil && artifacts.Value.String() == "true" {
		dir = t.ArtifactDir()
	}
	test := unusual.ReplaceAllString(t.Name(), "-")
	file, err := os.CreateTemp(dir, "brokertest-"+test[:min(len(test), 100)]+"-*.txt")
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(text)
	if closeErr := file.Close(); err == nil {
		err = closeErr
	}
	return file.Name(), err
}
