//go:build slow

// Package statuspage_test opens the status page in a browser: that of the broker, and that of "vigil doctor --serve" at
// a nats-server. It is a module of its own, so that programs that embed Vigil do not inherit chromedp.
package statuspage_test

import (
	"os"
	"testing"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

const sideBySide = 9 // the tests mostly wait for the page's next refresh

func TestMain(m *testing.M) {
	cluster.Play()
	os.Exit(fault.RunIsolated(func() int {
		testenv.SideBySide(sideBySide)
		defer commands.Remove()
		return testenv.Run(m)
	}))
}

// TestInBrowser has all tests as its subtests, so that they share one browser.
func TestInBrowser(t *testing.T) {
	browser := startBrowser(t)
	commands.Path(t, "vigil") // the linker would slow down the first tests
	both := []serverKind{vigilBroker, natsServer}
	for _, test := range []struct {
		name  string
		kinds []serverKind
		run   func(*system)
	}{
		{"server of a cluster cut off", []serverKind{natsServer}, testServerCutOff},
		{"who reads", both, testWhoReads},
		{"leaf node with a logger", []serverKind{natsServer}, testLeafNodeWithALogger},
		{"host cut off", both, testHostCutOff},
		{"pause", []serverKind{vigilBroker}, testPause},
		{"suspended browser", []serverKind{vigilBroker}, testSuspendedBrowser},
		{"server stops", both, testServerStops},
		{"keyboard", []serverKind{vigilBroker}, testKeyboard},
		{"skip link", []serverKind{vigilBroker}, testSkipLink},
		{"show more", []serverKind{vigilBroker}, testShowMore},
		{"selection", []serverKind{vigilBroker}, testSelection},
		{"window sizes", []serverKind{vigilBroker}, testWindowSizes},
		{"cluster on a phone", []serverKind{natsServer}, testClusterOnPhone},
		{"backslash", both, testBackslash},
		{"names with HTML", both, testNamesWithHTML},

		{"subject with monitoring", both, func(s *system) { testSubjects(s, "") }},
		{"subject as system user", both, func(s *system) { testSubjects(s, "admin") }},
		{"subject as ordinary user", both, func(s *system) { testSubjects(s, "ann") }},
		{"search for a name", []serverKind{vigilBroker}, testSearchForName},
		{"each search gets an answer", both, testEachSearch},
		{"search in an outage", both, testSearchInOutage},

		{"stale subscriber", both, testStaleSubscriber},
		{"slow subscriber", both, testSlowSubscriber},
		{"stopped durable reader", both, testStoppedDurable},
		{"stuck consumers", both, testStuckConsumers},
		{"full stream", both, testFullStream},
		{"failing copies", both, testFailingCopies},
		{"healthy system", both, testHealthySystem},
		{"long lists", both, testLongLists},
		{"full disk", both, testFullDisk},
		{"logins and certificate", both, testLoginsAndCertificate},
		{"leaf node", []serverKind{vigilBroker}, testLeafNode},

		{"stuck subscriber vanishes", []serverKind{natsServer}, testStuckSubscriberVanishes},
		{"JWTs and TLS", both, testJWTsAndTLS},
		{"picture for the manual", []serverKind{vigilBroker}, testPictureForTheManual},
	} {
		for _, kind := range test.kinds {
			t.Run(test.name+"/"+string(kind), func(t *testing.T) {
				t.Parallel()
				test.run(&system{t: t, browser: browser, kind: kind})
			})
		}
	}
}
