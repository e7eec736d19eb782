package doctor

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// subscriber.Durable keeps the order only with its own ack_wait and max_ack_pending.
func TestRemediesKeepTheOrderOfDurable(t *testing.T) {
	for option, state := range map[string]string{
		"raise max_ack_pending": `"num_ack_pending":256`,
		"raise ack_wait":        `"num_ack_pending":2`,
		"add some":              `"num_ack_pending":2,"delivered":{"last_active":"2026-01-02T03:04:03Z"}`,
	} {
		for ackWait, isAdvised := range map[string]bool{"5000000000": false, "30000000000": true} {
			s := withConsumers(t, "", `{"name":"c","num_pending":5,`+state+`,"config":{"filter_subject":"pos.v1","max_ack_pending":256,"ack_wait":`+ackWait+`}}`)
			r := Diagnose("pos.v1", "", s, nil)
			if text := r.Text(); !strings.Contains(text, "consumer c of") || strings.Contains(text, option) != isAdvised {
				t.Errorf("%s, with ack_wait %s:\n%s", option, ackWait, text)
			}
		}
	}
}

func TestCommandsInRemediesCanBePasted(t *testing.T) {
	long := strings.Repeat("c", 2*maxName)
	s := withConsumers(t, `,"republish":{"src":"pos.>","dest":"$out.>"}`, `{"name":"`+long+`","paused":true}`, `{"name":"a;b's","paused":true}`)
	r := Diagnose("pos.>", "", s, nil)
	for _, command := range []string{"vigil doctor '$out.>'", "nats consumer resume S " + long, `nats consumer resume S 'a;b'\''s'`} {
		if !strings.Contains(r.Text(), command+"\n") {
			t.Errorf("%s is not in:\n%s", command, r.Text())
		}
	}
}

// A server refuses a second stream for a subject, also if the first one is sealed.
func TestSealedStreamMustReleaseItsSubject(t *testing.T) {
	r := Diagnose("pos.v1", "", withConsumers(t, `,"sealed":true`), nil)
	if !strings.Contains(r.Text(), "remove the subject from this stream") {
		t.Error(r.Text())
	}
}

func TestOnlyAQueueGroupGetsMoreMembers(t *testing.T) {
	for _, isInGroup := range []bool{false, true} {
		if f := stateFinding("c", slow, "is slow", isInGroup, false); strings.Contains(f.Remedy, "add members") != isInGroup {
			t.Errorf("in a group %t: %s", isInGroup, f.Remedy)
		}
	}
}

// The page shows the same texts as the command, but --serve refuses these flags.
func TestFlagsOfTheCommandAreMarked(t *testing.T) {
	withFlag := regexp.MustCompile(`"[^"\n]*--(probe|account|watch)[^"\n]*"`)
	skipped := []string{"probe.go"} // the page makes no probe
	files, _ := filepath.Glob("*.go")
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") || slices.Contains(skipped, file) {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range withFlag.FindAllString(string(source), -1) {
			if !strings.Contains(text, "vigil doctor SUBJECT") {
				t.Errorf("%s: %s does not name the command", file, text)
			}
		}
	}
}

// Only a client gets "Permissions Violation". nats-server and Vigil's broker log other words.
func TestIdleClientLeadsToTheServersLog(t *testing.T) {
	r := Diagnose("pos.v1", "", SnapshotOf(Server{Clients: []Client{{CID: 1, Kind: "Client"}}}), nil)
	if text := r.Text(); !strings.Contains(text, "Subscription Violation") || !strings.Contains(text, "not allowed to subscribe") {
		t.Error(text)
	}
}
