package broker

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// tooLongWarnings counts the warnings about subjects that are too long.
type tooLongWarnings struct {
	slog.Handler
	count atomic.Int32
}

func (*tooLongWarnings) Enabled(context.Context, slog.Level) bool { return true }
func (w *tooLongWarnings) WithAttrs([]slog.Attr) slog.Handler     { return w }

func (w *tooLongWarnings) Handle(_ context.Context, r slog.Record) error {
	if r.Level == slog.LevelWarn && strings.Contains(r.Message, "too long") {
		w.count.Add(1)
	}
	return nil
}

// A client in account A publishes, and a client subscribes to all subjects of the account that has the receiver.
func TestTooLongMappedSubjectIsDropped(t *testing.T) {
	repeated := "out" + strings.Repeat(".$1", 100)
	mappings := []Mapping{{Subject: "in.*", To: []MappedTo{{Subject: repeated, Percent: 100}}}}
	for name, c := range map[string]struct {
		a, b     AccountRules
		receiver string
	}{
		"mapping": {a: AccountRules{Mappings: mappings}, receiver: "A"},
		"import":  {b: AccountRules{Imports: []Import{{Account: "A", Subject: "in.*", To: repeated}}}, receiver: "B"},
		"mapping of a service": {
			a: AccountRules{Imports: []Import{{Account: "B", Subject: "in.*", Service: true}}},
			b: AccountRules{Mappings: mappings}, receiver: "B",
		},
	} {
		t.Run(name, func(t *testing.T) {
			warnings := &tooLongWarnings{Handler: slog.DiscardHandler}
			b := startTest(t, Config{
				Port: RandomPort, Logger: slog.New(warnings), AuthTimeout: testenv.Patience,
				Users:    []User{{Name: "A", Proof: Password("p"), Account: "A"}, {Name: "B", Proof: Password("p"), Account: "B"}},
				Accounts: []Account{{Name: "A", Rules: &c.a}, {Name: "B", Rules: &c.b}},
			})
			connect := func(user string) *nats.Conn {
				nc, err := natsclient.Connect(strings.Replace(b.URL(), "//", "//"+user+":p@", 1))
				testenv.Must(t, err)
				t.Cleanup(nc.Close)
				return nc
			}
			publisher, subscriber := connect("A"), connect(c.receiver)
			sub, err := subscriber.SubscribeSync(">")
			testenv.Must(t, err)
			testenv.Must(t, subscriber.FlushTimeout(testenv.Patience))

			long := "in." + strings.Repeat("x", 1000)
			testenv.Must(t, publisher.Publish(long, nil))
			testenv.Must(t, publisher.Publish("in.x", nil))
			m, err := sub.NextMsg(testenv.Patience)
			testenv.Must(t, err)
			if m.Subject != strings.ReplaceAll(repeated, "$1", "x") {
				t.Fatalf("the subscriber gets a subject of %d bytes", len(m.Subject))
			}
			if warnings.count.Load() != 1 {
				t.Errorf("%d warnings, want 1", warnings.count.Load())
			}
			if _, err := publisher.Request(long, nil, testenv.Patience); !errors.Is(err, nats.ErrNoResponders) {
				t.Errorf("a request gets %v", err)
			}
		})
	}
}
