package messagecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/cmd/vigil/internal/connect"
	"vigil/internal/cli"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// These tests run vigil pub and vigil sub in virtual time, from the moment at which they are connected.

// command is a running vigil pub or vigil sub.
type command struct {
	notes     string // the file with its standard error
	interrupt context.CancelFunc
	result    chan error
}

// startCommand calls run in a goroutine, which ends with the test at the latest.
func startCommand(t *testing.T, f *connect.Flags, run func(context.Context) error) command {
	file, err := os.Create(filepath.Join(t.TempDir(), "notes"))
	testenv.Must(t, err)
	t.Cleanup(func() { file.Close() })
	f.Console = cli.NewConsole(file)
	ctx, cancel := context.WithCancel(t.Context())
	c := command{notes: file.Name(), interrupt: cancel, result: make(chan error, 1)}
	go func() { c.result <- run(ctx) }()
	synctest.Wait()
	return c
}

// wantEnd waits for the end of the command. text is a part of its error, or "" for success.
func (c command) wantEnd(t *testing.T, text string) error {
	t.Helper()
	select {
	case err := <-c.result:
		if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
			t.Errorf("ended with %v, want %q", err, text)
		}
		return err
	case <-time.After(time.Hour):
		t.Fatal("does not end")
		return nil
	}
}

// startPub publishes each text from the channel to the subject "s", until the channel is closed.
func startPub(t *testing.T, b *brokertest.Broker, f pubFlags, cfg publisher.Config) (command, chan<- string) {
	cfg.Name = "pub"
	cfg.Dial = b.Dial
	cfg.Confirmed = f.guarantee.confirmed
	pub, err := publisher.Connect(t.Context(), b.URL(), cfg)
	testenv.Must(t, err)
	t.Cleanup(func() { pub.Close() })
	input := make(chan string, 1000)
	return startCommand(t, &f.Flags, func(ctx context.Context) error {
		out := delivery{pub: pub, timeout: f.timeout, resends: f.guarantee.confirmed, note: f.PrintNote}
		_, err := f.publish(ctx, out, func(m *publisher.Msg) error {
			text, open := <-input
			if !open {
				return io.EOF
			}
			m.Subject = "s"
			m.Data = []byte(text)
			return nil
		})
		return err
	}), input
}

// startSub prints the payloads of the subject "s" to out.
func startSub(t *testing.T, b *brokertest.Broker, f subFlags, cfg subscriber.Config, out io.Writer) command {
	cfg.Name = "sub"
	cfg.Dial = b.Dial
	f.raw = true
	log := newConsumerLog(f.subscription.replay, func(time.Time, string) {})
	cfg.Logger = slog.New(log)
	sub, err := subscriber.Connect(t.Context(), b.URL(), cfg)
	testenv.Must(t, err)
	return startCommand(t, &f.Flags, func(ctx context.Context) error {
		return f.receive(ctx, sub, newLookup(sub, log, ""), []string{"s"}, newPrinter(&f, newInterruptibleWriter(ctx, out), false))
	})
}

// send passes the numbers from first to last to vigil pub, and returns the lines that vigil sub prints for them.
func send(input chan<- string, first, last int) (lines string) {
	for n := first; n <= last; n++ {
		input <- strconv.Itoa(n)
		lines += strconv.Itoa(n) + "\n"
	}
	synctest.Wait()
	return lines
}

// publishNumbers publishes the numbers from 1 to n, and returns the lines that vigil sub prints for them.
func publishNumbers(t *testing.T, b *brokertest.Broker, n int) string {
	pub, input := startPub(t, b, pubFlags{}, publisher.Config{})
	lines := send(input, 1, n)
	close(input)
	pub.wantEnd(t, "")
	return lines
}

func TestPubReportsAnEarlierLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		pub, input := startPub(t, b, pubFlags{}, publisher.Config{})
		b.Crash(t)
		send(input, 1, 3)
		b.AwaitStale(t)
		b.Restart(t)
		b.AwaitReconnect(t)
		send(input, 4, 5)
		close(input)
		pub.wantEnd(t, "3 messages may be lost")
	})
}

func TestPubReportsDroppedMessages(t *testing.T) {
	err := lossOf(publisher.ConnectionStats{Dropped: publisher.Tally{Messages: 2}})
	if err == nil || !strings.Contains(err.Error(), "dropped 2 messages") {
		t.Error(err)
	}
}

func TestPubWaitsWithAFullBuffer(t *testing.T) {
	for timeout, wantErr := range map[time.Duration]string{0: "", time.Second: "with a full buffer: no answer within 1s (--timeout)"} {
		synctest.Test(t, func(t *testing.T) {
			b := brokertest.Start(t)
			pub, input := startPub(t, b, pubFlags{timeout: timeout}, publisher.Config{AwayBuffer: 200})
			b.Kill(t)
			synctest.Wait()
			send(input, 1, 100)
			close(input)
			time.Sleep(time.Minute)
			b.Restart(t)
			pub.wantEnd(t, wantErr)
			if notes := read(t, pub.notes); strings.Count(notes, "the buffer is full") != 1 {
				t.Errorf("printed %q", notes)
			}
		})
	}
}

// The input ends during the outage. Some messages have arrived without a confirmation, and others have not arrived.
func TestConfirmedAndDropRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		var out slowOutput
		sub := startSub(t, b, subFlags{subscription: subscriptionFlags{dropRepeats: true}, wait: time.Minute}, subscriber.Config{}, &out)
		pub, input := startPub(t, b, pubFlags{guarantee: guaranteeFlags{confirmed: true}}, publisher.Config{})
		b.Client("pub").BlackHole(t, brokertest.FromBroker)
		want := send(input, 1, 3)
		b.Crash(t)
		want += send(input, 4, 6)
		close(input)
		b.AwaitStale(t)
		b.Restart(t)
		b.AwaitSubscribers(t, "s", 1)
		b.Client("pub").Heal(t)
		pub.wantEnd(t, "")
		sub.wantEnd(t, "")
		if out.String() != want {
			t.Errorf("printed %q, want %q", out.String(), want)
		}
	})
}

// slowOutput is standard output whose first write takes a while.
type slowOutput struct {
	strings.Builder
	delay time.Duration
}

func (o *slowOutput) Write(p []byte) (int, error) {
	time.Sleep(o.delay)
	o.delay = 0
	return o.Builder.Write(p)
}

func (o *slowOutput) WriteString(s string) (int, error) { return o.Write([]byte(s)) }

func TestSubWaitDoesNotCountPrinting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		out := slowOutput{delay: 5 * time.Second}
		sub := startSub(t, b, subFlags{wait: 2 * time.Second}, subscriber.Config{}, &out)
		want := publishNumbers(t, b, 1000)
		time.Sleep(6 * time.Second) // 1 s after the output has continued
		want += publishNumbers(t, b, 1)
		sub.wantEnd(t, "")
		if notes := read(t, sub.notes); out.String() != want || notes != "" {
			t.Errorf("printed %d of %d bytes, and %q", out.Len(), len(want), notes)
		}
	})
}

func TestSubWaitPrintsMessagesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		var out slowOutput
		sub := startSub(t, b, subFlags{wait: 100 * time.Millisecond}, subscriber.Config{}, &out)
		b.Client("sub").Latency(t, 200*time.Millisecond)
		want := publishNumbers(t, b, 3)
		sub.wantEnd(t, "")
		if out.String() != want {
			t.Errorf("printed %q, want %q", out.String(), want)
		}
	})
}

// --wait is shorter than the time in which the subscriber detects a crash, or longer.
func TestSubWaitEndsInAnOutage(t *testing.T) {
	for _, wait := range []time.Duration{100 * time.Millisecond, 10 * time.Second} {
		for name, fault := range map[string]func(*brokertest.Broker, testing.TB){"crash": (*brokertest.Broker).Crash, "kill": (*brokertest.Broker).Kill} {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				sub := startSub(t, b, subFlags{wait: wait}, subscriber.Config{}, io.Discard)
				fault(b, t)
				err := sub.wantEnd(t, "no connection to the broker")
				if status, ok := errors.AsType[*cli.StatusError](err); !ok || status.Status != cli.Timeout {
					t.Errorf("%s, --wait %v: ended with %v, want the status of a timeout", name, wait, err)
				}
			})
		}
	}
}

func TestSubReportsDiscardedMessages(t *testing.T) {
	const published = 1000
	for _, tc := range []struct {
		why        string
		flags      subFlags
		maxPending int
		wantErr    string
		wantNote   string // with the number of messages that were not printed
	}{
		{why: "--count", flags: subFlags{count: 900}, wantNote: "not printed: %d messages"},
		{why: "a full queue", flags: subFlags{wait: time.Second}, maxPending: 10, wantErr: "the output is incomplete", wantNote: "dropped: %d messages"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := brokertest.Start(t)
			out := slowOutput{delay: time.Minute}
			sub := startSub(t, b, tc.flags, subscriber.Config{MaxPending: tc.maxPending}, &out)
			publishNumbers(t, b, 1)
			time.Sleep(time.Second) // the output blocks
			publishNumbers(t, b, published-1)
			sub.wantEnd(t, tc.wantErr)
			want := fmt.Sprintf(tc.wantNote, published-strings.Count(out.String(), "\n"))
			if notes := read(t, sub.notes); !strings.Contains(notes, want) {
				t.Errorf("%s: printed %q, want %q", tc.why, notes, want)
			}
		})
	}
}

// Without a later message, the output must not stay in the buffer, even if the queue had more messages.
func TestSubFlushesBeforeRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		r, w := io.Pipe()
		sub := startSub(t, b, subFlags{subscription: subscriptionFlags{dropRepeats: true}}, subscriber.Config{}, w)
		pub, err := publisher.Connect(t.Context(), b.URL(), publisher.Config{Dial: b.Dial})
		testenv.Must(t, err)
		defer pub.Close()
		for range 100 {
			testenv.Must(t, pub.PublishMsg(t.Context(), &publisher.Msg{Subject: "s", Header: publisher.Header{"Nats-Msg-Id": {"1"}}}))
		}
		_, err = r.Read(make([]byte, 1))
		testenv.Must(t, err)
		sub.interrupt()
		sub.wantEnd(t, "context canceled")
	})
}

func TestSubCountFailsAfterAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		out := slowOutput{delay: time.Minute}
		sub := startSub(t, b, subFlags{count: 20}, subscriber.Config{MaxPending: 10}, &out)
		publishNumbers(t, b, 1)
		time.Sleep(time.Second) // the output blocks
		publishNumbers(t, b, 100)
		time.Sleep(2 * time.Minute) // the output continues
		publishNumbers(t, b, 10)
		sub.wantEnd(t, "the output is incomplete")
	})
}

// The reader takes some output and then stops. The report includes the messages in the printer's buffer.
func TestSubEndsWithABlockedOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		r, w := io.Pipe()
		defer r.Close()
		sub := startSub(t, b, subFlags{}, subscriber.Config{}, w)
		for range 3 {
			publishNumbers(t, b, 1000)
		}
		buffer := make([]byte, 1<<16)
		n, err := r.Read(buffer)
		testenv.Must(t, err)
		time.Sleep(time.Second)
		sub.interrupt()
		sub.wantEnd(t, "context canceled")
		want := fmt.Sprintf("not printed: %d messages", 3000-strings.Count(string(buffer[:n]), "\n"))
		if notes := read(t, sub.notes); !strings.Contains(notes, want) {
			t.Errorf("printed %q, want %q", notes, want)
		}
	})
}

// Two messages go into the stale connection, and three stay in the queue.
func TestLastCountOfPub(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := brokertest.Start(t)
			pub, input := startPub(t, b, pubFlags{guarantee: guaranteeFlags{confirmed: confirmed}, timeout: time.Second}, publisher.Config{})
			send(input, 1, 1)
			time.Sleep(5 * time.Second)
			b.Crash(t)
			send(input, 2, 3)
			time.Sleep(5 * time.Second)
			send(input, 4, 6)
			close(input)
			pub.wantEnd(t, "no answer")
			if notes := read(t, pub.notes); !strings.Contains(notes, "not confirmed 5 of 6 messages") {
				t.Errorf("with --confirmed=%v: %q", confirmed, notes)
			}
		})
	}
}

// The broker hangs after the last message, so the command is already waiting when the connection becomes stale.
func TestPubWaitsForABatch(t *testing.T) {
	const never = 2 * time.Hour
	for name, c := range map[string]struct {
		messages                int
		timeout, thaw, ctrlC    time.Duration
		wantErr                 string
		wantAtLeast, wantAtMost time.Duration
	}{
		"the broker continues": {100, 0, 12 * time.Second, never, "", 12 * time.Second, 20 * time.Second},
		"it stays silent":      {100, 0, never, never, "the connection was lost", time.Minute, 70 * time.Second},
		"--timeout":            {100, 10 * time.Second, never, never, "no answer within 10s", 10 * time.Second, 11 * time.Second},
		"Ctrl-C":               {100, 0, never, 10 * time.Second, "canceled", 10 * time.Second, 11 * time.Second},
		"a few messages":       {5, 0, never, never, "the connection was lost", 0, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				pub, input := startPub(t, b, pubFlags{timeout: c.timeout}, publisher.Config{})
				b.Freeze(t)
				began := time.Now()
				defer time.AfterFunc(c.thaw, func() { b.Thaw(t) }).Stop()
				defer time.AfterFunc(c.ctrlC, pub.interrupt).Stop()
				for range c.messages {
					input <- strings.Repeat("x", 200)
				}
				close(input)
				pub.wantEnd(t, c.wantErr)
				if took := time.Since(began); took < c.wantAtLeast || took > c.wantAtMost {
					t.Errorf("ended after %v, want %v to %v", took, c.wantAtLeast, c.wantAtMost)
				}
				if notes := read(t, pub.notes); strings.Contains(notes, "has not confirmed") != (c.wantErr != "") {
					t.Errorf("printed %q", notes)
				}
			})
		})
	}
}
