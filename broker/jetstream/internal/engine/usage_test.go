package engine

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/msgids"
)

// Messages above the memory limit are refused. After a purge, new ones are accepted.
func TestUsageLimits(t *testing.T) {
	r := newTestEngine(t)
	r.engine.allUsage.limit.Memory = 100
	var warnings []string
	r.engine.warn = func(text string, args ...any) { warnings = append(warnings, fmt.Sprint(text, args)) }
	store := func(payload string) string { return strings.Join(r.send("1:S", "s.a", "ack", payload), "") }
	for range 2 {
		if got := store(strings.Repeat("x", 100)); strings.Contains(got, "error") {
			t.Errorf("refused: %s", got)
		}
		if got := store("x"); !strings.Contains(got, "10023") {
			t.Errorf("above the limit: %s", got)
		}
		r.api("STREAM.PURGE.S", "")
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], "insufficient resources stream S") {
		t.Errorf("warnings: %q", warnings)
	}
	if got := strings.Join(r.send(sidAPI, api.Prefix+"STREAM.CREATE.T", "api", `{"name":"T","storage":"memory","max_bytes":101}`), ""); !strings.Contains(got, "10028") {
		t.Errorf("a stream with max_bytes above the limit: %s", got)
	}
}

// New subjects are refused if the index would exceed the memory budget. Messages with known
// subjects are still accepted.
func TestIndexLimit(t *testing.T) {
	r := newTestEngine(t)
	r.engine.allUsage.limit.Index = 10_000
	refused := 0
	for i := range 1000 {
		if got := strings.Join(r.send("1:S", fmt.Sprint("s.", i), "ack", ""), ""); strings.Contains(got, "10023") {
			refused++
		}
	}
	if held := r.engine.allUsage.used.Index; refused < 800 || held > 10_200 {
		t.Errorf("%d messages refused, the index has %d bytes", refused, held)
	}
	if got := strings.Join(r.send("1:S", "s.1", "ack", ""), ""); strings.Contains(got, "error") {
		t.Errorf("a message with a known subject: %s", got)
	}
}

// A refused message measures only the streams that have changed. Space that any of them has freed is available at once.
func TestRefusalMeasuresChangedStreams(t *testing.T) {
	r := newTestEngine(t)
	e := r.engine
	r.put("T", `"subjects":["t"]`)
	r.put("U", `"subjects":["u"]`)
	r.send(e.streams["T"].sids["t"], "t", "", strings.Repeat("x", 100))
	e.allUsage.limit.Memory = 100
	e.usage.correct()
	refused := func() bool { return strings.Contains(r.send("1:S", "s.a", "ack", "")[0], "10023") }
	e.streams["U"].usage.measured.Disk = 1 // a measurement would correct it
	e.clock.Now++
	if !refused() || e.streams["U"].usage.measured.Disk != 1 {
		t.Error("the message was stored, or an idle stream was measured")
	}
	e.streams["T"].stored.Delete(1)
	if refused() {
		t.Error("the space of a deleted message is not available")
	}
	r.api("STREAM.DELETE.S", "")
	if len(e.allUsage.changed) > 0 {
		t.Error("a deleted stream is still to be measured")
	}
}

// At the limit for the index, idle streams forget their expired IDs, in steps.
func TestRefusalForgetsIDsInSteps(t *testing.T) {
	const ids = store.Millisecond / 8 // fewer than one step forgets
	const streams = 2 * store.Millisecond / (ids * msgids.ForgetWork)
	r := newTestEngine(t)
	e := r.engine
	for i := range streams {
		r.put(fmt.Sprint("T", i), fmt.Sprintf(`"subjects":["t%d"]`, i))
		d := e.streams[fmt.Sprint("T", i)].duplicates
		for id := range ids {
			d.Add(fmt.Append(nil, id), uint64(id+1), e.clock.Now, e.clock.Now, true)
		}
	}
	e.allUsage.limit.Index = 1
	e.usage.correct()
	e.clock.Now += int64(time.Hour)
	for i, wantRefused := range []bool{true, false} {
		e.clock.Now++
		if err := e.streams["S"].checkUsage(&newMessage{subject: []byte("s.a")}, nil); (err != nil) != wantRefused {
			t.Errorf("message %d: %v, and the index has %d bytes", i, err, e.allUsage.used.Index)
		}
	}
}

// The stored messages of an idle stream count towards the limits after a restart.
func TestUsageAfterARestart(t *testing.T) {
	r, crash := newDiskEngine(t)
	r.publish("a")
	r.engine.streams["S"].releaseSpace()
	crash()
	if r.engine.usage.used.Disk == 0 {
		t.Error("the account uses no space")
	}
}

// storeWithID stores a message with an ID in a stream, and reports whether the stream has accepted it.
func storeWithID(t *testing.T, s *stream, id int) bool {
	t.Helper()
	msg := &newMessage{subject: []byte(s.config.Subjects[0]), header: headers(nil).with(headerMsgID, fmt.Sprintf("%0100d", id))}
	_, _, err := s.storeMessage(msg)
	if err != nil && err != api.ErrNoResources {
		t.Fatal(err)
	}
	return err == nil
}

func TestImportLeavesMemoryForOtherStreams(t *testing.T) {
	const budget = 1 << 20
	r := newTestEngine(t)
	e := r.engine
	e.allUsage.limit.Index = budget
	r.put("IMPORT", `"subjects":["import"],"max_msgs":1`)
	r.put("ORDERS", `"subjects":["orders"]`)
	for id := 0; storeWithID(t, e.streams["IMPORT"], id); id++ {
	}
	if used := e.allUsage.used.Index; used < budget*7/8 || !e.allUsage.isFullOfIDs() {
		t.Errorf("the import is refused at %d bytes, and that is reported: %v", used, e.allUsage.isFullOfIDs())
	}
	if !storeWithID(t, e.streams["ORDERS"], 1) {
		t.Error("another stream refuses a message with an ID")
	}
	if got := strings.Join(r.send("1:S", "s.new", "ack", ""), ""); strings.Contains(got, "error") {
		t.Errorf("a new subject in another stream: %s", got)
	}
	e.clock.Now += int64(time.Hour)
	if !storeWithID(t, e.streams["IMPORT"], -1) {
		t.Error("the import is refused after its IDs have expired")
	}
}

// Many streams with few IDs each can use nearly the whole budget. That is no problem to report.
func TestSharedBudgetIsNotReportedEarly(t *testing.T) {
	r := newTestEngine(t)
	e := r.engine
	for i := range 10 {
		name := fmt.Sprint("T", i)
		r.put(name, fmt.Sprintf(`"subjects":["t%d"]`, i))
		for id := range 500 {
			storeWithID(t, e.streams[name], id)
		}
	}
	e.usage.correct()
	e.allUsage.limit.Index = e.allUsage.used.Index + e.allUsage.used.ids/16
	if e.allUsage.isAtIndexLimit() || !storeWithID(t, e.streams["T0"], -1) {
		t.Error("the limit is reported, or a message is refused")
	}
}
