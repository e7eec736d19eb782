package jetstream

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// brokerVariable makes a process of this test run a broker. Its value has the port, the monitoring
// port or 0, and the directory.
const brokerVariable = "VIGIL_JETSTREAM_BROKER"

func serveAsChild(config string) {
	var port, monitor int
	var dir string
	if _, err := fmt.Sscanf(config, "%d %d %q", &port, &monitor, &dir); err != nil {
		panic(err)
	}
	b, err := broker.Start(broker.Config{Port: port, MonitorPort: monitor, Participants: []broker.Participant{New(Config{Dir: dir})}})
	if err != nil {
		panic(err)
	}
	fmt.Println("ready")
	b.WaitForShutdown() // until the process is killed
}

// startChild starts a broker in another process. before is a command that runs it, or empty.
func startChild(t *testing.T, port, monitor int, dir string, before ...string) *exec.Cmd {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	words := append(slices.Clone(before), program)
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d %d %q", brokerVariable, port, monitor, dir))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() }) // if the test fails
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready\n" {
		t.Fatalf("the broker printed %q: %v", line, err)
	}
	return cmd
}

// A broker is killed again and again. It has every acknowledged message once, in order and with its
// sequence. A consumer receives them all.
func TestKilledBroker(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	port, dir := testenv.Port(t), t.TempDir()
	child := startChild(t, port, 0, dir)
	nc, err := natsclient.Connect(fmt.Sprintf("nats://127.0.0.1:%d", port), nats.MaxReconnects(-1), nats.ReconnectWait(20*time.Millisecond), nats.ReconnectJitter(0, 0))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(testenv.Patience))
	if err != nil {
		t.Fatal(err)
	}
	ctx := t.Context()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	if err != nil {
		t.Fatal(err)
	}
	awaitCopied := startCopies(t, nc, "ORDERS")
	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	handled := make(chan string, 100_000)
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		once, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		handled <- string(m.Data())
		_ = m.DoubleAck(once) // if the ack is lost with the broker, the message is delivered again
	}, jetstream.PullHeartbeat(500*time.Millisecond), jetstream.PullExpiry(2*time.Second))
	if err != nil {
		t.Fatal(err)
	}

	acknowledged := make(map[uint64]string)
	last := uint64(0)
	for round := range testenv.Pick(0, 15, 400) {
		killed := time.AfterFunc(time.Duration(50+rand.IntN(200))*time.Millisecond, func() { _ = child.Process.Kill() })
		for i := 0; ; i++ {
			text := fmt.Sprintf("%d.%d", round, i)
			once, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			ack, err := js.Publish(once, "orders.new", []byte(text), jetstream.WithRetryAttempts(0))
			cancel()
			if err != nil {
				break // the message may be stored or not
			}
			if ack.Sequence <= last {
				t.Fatalf("round %d: sequence %d after %d", round, ack.Sequence, last)
			}
			last = ack.Sequence
			acknowledged[last] = text
		}
		killed.Stop()
		_ = child.Process.Kill()
		_ = child.Wait()
		child = startChild(t, port, 0, dir)
		// IsConnected can still refer to the old broker.
		testenv.Eventually(t, "an answer of the new broker", func() bool {
			return nc.FlushTimeout(500*time.Millisecond) == nil
		})
	}
	for seq, text := range acknowledged {
		if m, err := stream.GetMsg(ctx, seq); err != nil || string(m.Data) != text {
			t.Errorf("message %d, %q, was acknowledged, but the stream has %v: %v", seq, text, m, err)
		}
	}
	missing := make(map[string]bool, len(acknowledged))
	for _, text := range acknowledged {
		missing[text] = true
	}
	for len(missing) > 0 {
		select {
		case text := <-handled:
			delete(missing, text)
		case <-time.After(testenv.Patience):
			t.Fatalf("%d of %d messages were not received", len(missing), len(acknowledged))
		}
	}
	awaitCopied(int(streamtest.Ask(t, nc, "$JS.API.STREAM.INFO.ORDERS")["state"].(map[string]any)["messages"].(float64)))
	consuming.Stop()
	<-consuming.Closed()
	_ = child.Process.Kill()
	_ = child.Wait()
	t.Logf("%d messages acknowledged", len(acknowledged))
}
