package jetstream

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

const plantedPanic = "the log's handler has a bug"

// panickingHandler panics at a warning. The streams log one in the middle of an operation, when they are full.
type panickingHandler struct{ slog.Handler }

func (panickingHandler) Enabled(_ context.Context, l slog.Level) bool { return l == slog.LevelWarn }
func (panickingHandler) Handle(context.Context, slog.Record) error    { panic(plantedPanic) }

// fillUntilPanic is the process of TestPanicEndsTheProcess. It returns only if the panic is hidden.
func fillUntilPanic(args []string) error {
	config := Config{Dir: args[0], MaxMemory: 1 << 20, Logger: slog.New(panickingHandler{slog.DiscardHandler})}
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{New(config)}})
	if err != nil {
		return err
	}
	nc, err := natsclient.Connect(b.URL())
	if err != nil {
		return err
	}
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(testenv.Patience))
	if err != nil {
		return err
	}
	ctx := context.Background()
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage})
	for err == nil {
		_, err = js.Publish(ctx, "S", make([]byte, 200_000))
	}
	return errors.Join(errors.New("the process still runs"), err)
}

// A broker that survived a panic of its streams would look healthy, and deliver nothing.
func TestPanicEndsTheProcess(t *testing.T) {
	t.Parallel()
	program := testenv.MustGet[string](t)(os.Executable())
	out, err := exec.Command(program, "fill-until-panic", t.TempDir()).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "panic: "+plantedPanic) {
		t.Errorf("the process ended with %v, and printed:\n%s", err, out)
	}
}
