package jetstream_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/internal/service"
	"vigil/broker/internal/store/vfs"
	"vigil/broker/jetstream"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// diskRig runs scripts against a broker with the accounts A and B, whose disk it controls. Time passes only in "sleep".
//
// A script has steps, separated by ";" or line ends. The broker does all that it can after each step. An inbox collects
// messages under a name. Names that begin with "B." belong to the account B, and all others to A.
//
//	INBOX < SUBJECT [HEADER=VALUE] [PAYLOAD]  sends a request; "." at the start of a subject means "$JS.API."
//	INBOX has [TEXT | TEXT ...]               checks all messages since the last check, in order, for the words of a text
//	INBOX subscribes [SUBJECT]                the default is the name of the inbox
//	INBOX answers [OTHER]                     answers or acks the last message; the inbox OTHER gets the confirmation
//	stream NAME [FIELDS]                      creates a stream with the subjects NAME and NAME.>
//	consumer STREAM NAME [FIELDS]             creates a durable consumer with acks
//	hold, release, fail, repair               control the disk; a further "hold" completes one sync
//	crash                                     continues with a new broker, after a power loss
//	sleep DURATION, shutdown, remove-B        the last two run in the background
type diskRig struct {
	t       *testing.T
	disk    *jetstream.SlowDisk
	streams broker.Participant
	broker  *brokertest.Broker
	a, b    *nats.Conn
	inboxes map[string]*testInbox
}

type testInbox struct {
	*nats.Subscription
	unchecked []string
	last      *nats.Msg
}

// commonStreams has three streams on disk and one in memory. Tests write to O to start a sync that concerns no other stream.
const commonStreams = `stream O; stream S; stream Q "retention":"workqueue"; stream M "storage":"memory"
	consumer S C; consumer Q C; consumer M C
	_ < S.a a1; _ < S.b b1; _ < S.c c1; _ < Q j1; _ < Q j2; _ < Q j3; _ < Q j4; _ < M m1`

// withDiskRig calls test in virtual time, with commonStreams. Only a test with "crash" in its name can use that step,
// because the copies of the files are slow.
func withDiskRig(t *testing.T, name string, test func(*diskRig)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := &diskRig{t: t}
			r.start(t.TempDir(), &jetstream.SlowDisk{MayLosePower: strings.Contains(name, "crash"), SkipsRealSync: true})
			r.run(commonStreams)
			test(r)
		})
	})
}

func (r *diskRig) start(dir string, disk *jetstream.SlowDisk) {
	r.disk, r.inboxes = disk, make(map[string]*testInbox)
	r.streams = disk.Attach(jetstream.NewFor(jetstream.Config{Dir: dir}, []jetstream.Account{{Name: "A"}, {Name: "B"}}))
	jetstream.SetDiskSpace(r.streams, func(string) vfs.Space { return vfs.Space{Size: 64 << 20, Free: 64 << 20} }) // a small journal is faster
	users := []broker.User{{Name: "A", Account: "A", Proof: broker.Password("secret")}, {Name: "B", Account: "B", Proof: broker.Password("secret")}}
	r.broker = brokertest.Start(r.t, brokertest.Config{Broker: broker.Config{Users: users, Participants: []broker.Participant{r.streams}}})
	r.a, r.b = r.connect("A"), r.connect("B")
	r.t.Cleanup(disk.Release)
}

func (r *diskRig) connect(user string) *nats.Conn {
	nc := testenv.MustGet[*nats.Conn](r.t)(nats.Connect("", nats.InProcessServer(r.broker), nats.UserInfo(user, "secret"), nats.NoReconnect()))
	r.t.Cleanup(nc.Close)
	return nc
}

func (r *diskRig) run(scripts ...string) {
	r.t.Helper()
	for step := range strings.FieldsFuncSeq(strings.Join(scripts, ";"), func(c rune) bool { return c == ';' || c == '\n' }) {
		if err := r.do(strings.TrimSpace(step)); err != nil {
			r.t.Fatalf("%s: %v", strings.TrimSpace(step), err)
		}
		synctest.Wait()
		for _, in := range r.inboxes {
			in.collect()
		}
	}
}

func (r *diskRig) do(step string) error {
	first, rest, _ := strings.Cut(step, " ")
	second, rest, _ := strings.Cut(rest, " ")
	switch first {
	case "":
	case "hold":
		r.disk.Hold()
	case "release":
		r.disk.Release()
	case "fail":
		r.disk.Fail(errors.New("input/output error"))
		r.disk.Release()
	case "repair":
		r.disk.Fail(nil)
	case "crash":
		dir := r.t.TempDir()
		r.disk.AfterPowerLoss(r.t, dir)
		r.start(dir, &jetstream.SlowDisk{SkipsRealSync: true})
	case "sleep":
		time.Sleep(testenv.MustGet[time.Duration](r.t)(time.ParseDuration(second)))
	case "shutdown":
		r.inBackground(func() error {
			r.streams.(service.Participant).Leave() // as in the broker's Shutdown, which the test kit does not offer
			return nil
		})
	case "remove-B":
		r.inBackground(func() error { return jetstream.SetAccounts(r.streams, []jetstream.Account{{Name: "A"}}) })
	case "stream":
		subjects := fmt.Sprintf(`"subjects":["%s","%[1]s.>"],`, second)
		if strings.Contains(rest, `"mirror"`) {
			subjects = ""
		}
		return r.create(".STREAM.CREATE."+second, fmt.Sprintf(`{%s"name":%q,"allow_direct":true%s}`, subjects, second, moreFields(rest)))
	case "consumer":
		name, fields, _ := strings.Cut(rest, " ")
		return r.create(".CONSUMER.CREATE."+second+"."+name,
			fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,"ack_policy":"explicit"%s}}`, second, name, moreFields(fields)))
	default:
		return r.useInbox(first, second, rest)
	}
	return nil
}

func moreFields(fields string) string { return strings.TrimSuffix(","+fields, ",") }

func (r *diskRig) create(subject, config string) error {
	if failure := streamtest.Ask(r.t, r.a, "$JS.API"+subject+" "+config)["error"]; failure != nil {
		return fmt.Errorf("%v", failure)
	}
	return nil
}

func (r *diskRig) inBackground(f func() error) {
	done := make(chan error, 1)
	go func() { done <- f() }() // ends after the release of the disk; the cleanup waits for it
	disk := r.disk
	r.t.Cleanup(func() {
		disk.Release()
		testenv.Must(r.t, <-done)
	})
}

func (r *diskRig) useInbox(name, verb, rest string) error {
	switch verb {
	case "<":
		subject, payload, _ := strings.Cut(rest, " ")
		if strings.HasPrefix(subject, ".") {
			subject = "$JS.API" + subject
		}
		m := &nats.Msg{Subject: subject, Reply: r.inbox(name, "").Subject, Data: []byte(payload)}
		if header, value, ok := strings.Cut(payload, "="); ok {
			value, payload, _ = strings.Cut(value, " ")
			m.Header, m.Data = nats.Header{header: {value}}, []byte(payload)
		}
		return r.conn(name).PublishMsg(m)
	case "has":
		return r.inboxes[name].check(rest)
	case "subscribes":
		r.inbox(name, rest)
		return nil
	case "answers":
		last := r.inboxes[name].last
		if last == nil {
			return errors.New("no message has arrived")
		}
		m := &nats.Msg{Subject: last.Reply}
		if rest != "" {
			m.Reply = r.inbox(rest, "").Subject
		}
		return r.conn(name).PublishMsg(m)
	}
	return errors.New("unknown step")
}

func (r *diskRig) conn(inbox string) *nats.Conn {
	if strings.HasPrefix(inbox, "B.") {
		return r.b
	}
	return r.a
}

// inbox returns the inbox with a name. A new one subscribes to subject, or to its name.
func (r *diskRig) inbox(name, subject string) *testInbox {
	if subject == "" {
		subject = name
	}
	if r.inboxes[name] == nil {
		r.inboxes[name] = &testInbox{Subscription: testenv.MustGet[*nats.Subscription](r.t)(r.conn(name).SubscribeSync(subject))}
	}
	return r.inboxes[name]
}

// collect describes each new message by its headers, its payload in brackets, and the pending count of a delivery.
func (in *testInbox) collect() {
	for n, _, _ := in.Pending(); n > 0; n-- {
		m, err := in.NextMsg(testenv.Patience)
		if err != nil {
			in.unchecked = append(in.unchecked, err.Error())
			continue
		}
		text := fmt.Sprintf("%v (%.2000s)", m.Header, m.Data)
		if meta, err := m.Metadata(); err == nil {
			text += fmt.Sprintf(" pending=%d", meta.NumPending)
		}
		in.unchecked, in.last = append(in.unchecked, text), m
	}
}

func (in *testInbox) check(texts string) error {
	got, want := in.unchecked, strings.FieldsFunc(texts, func(c rune) bool { return c == '|' })
	in.unchecked = nil
	if len(got) != len(want) {
		return fmt.Errorf("%d messages: %s", len(got), got)
	}
	for i, text := range want {
		for word := range strings.FieldsSeq(text) {
			if !strings.Contains(got[i], word) {
				return fmt.Errorf("message %d lacks %s: %s", i+1, word, got)
			}
		}
	}
	return nil
}
