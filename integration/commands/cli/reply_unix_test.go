//go:build slow && unix

package cli_test

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/rawconn"
)

// sendRequests sends requests and waits until the broker has delivered them. answer waits for the
// next reply.
func sendRequests(t *testing.T, url, subject string, requests ...string) (answer func() (string, error)) {
	t.Helper()
	nc, err := natsclient.Connect(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	inbox := nc.NewInbox()
	answers, err := nc.SubscribeSync(inbox)
	if err != nil {
		t.Fatal(err)
	}
	for _, data := range requests {
		if err := nc.PublishRequest(subject, inbox, []byte(data)); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	return func() (string, error) {
		m, err := answers.NextMsg(patience)
		if err != nil {
			return "", err
		}
		return string(m.Data), nil
	}
}

// After a signal, the command still answers all requests that the broker has delivered.
func TestReplyFinishes(t *testing.T) {
	testenv.NeedPrograms(t, "sleep", "cat")
	t.Parallel()
	brokers(t, func(t *testing.T, url string) {
		for subject, tc := range map[string]struct {
			args   []string
			signal syscall.Signal
			want   [3]string
		}{
			"command":  {[]string{"--command", "echo began >&2; sleep 0.1; cat"}, syscall.SIGTERM, [3]string{"1", "2", "3"}},
			"echo":     {[]string{"--echo", "--sleep", "200ms"}, syscall.SIGTERM, [3]string{"1", "2", "3"}},
			"template": {[]string{"yes", "--sleep", "200ms"}, syscall.SIGINT, [3]string{"yes", "yes", "yes"}},
		} {
			t.Run(subject, func(t *testing.T) {
				t.Parallel()
				c := start(t, nil, "", append([]string{"reply", "-s", url, subject}, tc.args...)...)
				requestUntilAnswered(t, url, subject)
				answer := sendRequests(t, url, subject, "1", "2", "3")
				if err := c.cmd.Process.Signal(tc.signal); err != nil {
					t.Fatal(err)
				}
				for _, want := range tc.want {
					if got, err := answer(); err != nil || got != want {
						t.Errorf("answer %q, want %q (%v)", got, want, err)
					}
				}
				c.wantStatus(t, 130)
			})
		}
	})
}

// At a terminal, SIGINT goes to the whole process group. It must not end the command that answers a
// request. A second signal ends everything at once, with the processes that the command has started.
func TestReplyAtATerminal(t *testing.T) {
	testenv.NeedPrograms(t, "sleep")
	t.Parallel()
	b := runBroker(t, "-p", "-1")
	c := startWith(t, &syscall.SysProcAttr{Setpgid: true}, nil, nil, "reply", "-s", b.url, "work", "--command", "read n; echo began $n >&2; [ $n = warm ] || sleep $n; echo done $n")
	requestUntilAnswered(t, b.url, "work")
	interrupt := func() {
		t.Helper()
		if err := syscall.Kill(-c.cmd.Process.Pid, syscall.SIGINT); err != nil {
			t.Fatal(err)
		}
	}
	answer := sendRequests(t, b.url, "work", "0.3\n", "1000\n")
	c.stderr.awaitText(t, "began 0.3")
	first := time.Now()
	interrupt()
	if got, err := answer(); err != nil || got != "done 0.3\n" {
		t.Errorf("%q, %v", got, err)
	}
	c.stderr.awaitText(t, "began 1000")
	time.Sleep(500 * time.Millisecond) // an earlier signal could count as a copy of the first one
	interrupt()
	c.wantStatus(t, 130)
	// The timeout gives the same output and status as the second signal. Only the time differs, and
	// measuring it needs an idle machine.
	const drainTimeout = 5 * time.Second // of vigil reply
	if took := time.Since(first); testenv.Long() && took >= drainTimeout {
		t.Errorf("ended %v after the first signal: by its timeout, not by the second signal", took)
	}
	c.stderr.awaitText(t, "no reply to a request on work: command: ")
}

// Close would wait a minute for the large reply.
func TestSecondSignalEndsReplyAtAHungBroker(t *testing.T) {
	testenv.NeedPrograms(t, "head")
	t.Parallel()
	b := runBroker(t, "-p", "-1")
	hang := fmt.Sprintf("kill -STOP %d; head -c 900000 /dev/zero; echo answered >&2", b.cmd.Process.Pid)
	c := start(t, nil, "", "reply", "-s", b.url, "work", "--command", "read n; [ $n = warm ] || { "+hang+"; }")
	requestUntilAnswered(t, b.url, "work")
	testenv.Must(t, rawconn.Dial(t, b.url).Send("CONNECT {}\r\nPUB work answers 5\r\nhang\n\r\n"))
	c.stderr.awaitText(t, "answered")
	first := time.Now()
	testenv.Must(t, c.cmd.Process.Signal(syscall.SIGINT))
	time.Sleep(time.Second) // an earlier signal could count as a copy of the first one
	testenv.Must(t, c.cmd.Process.Signal(syscall.SIGINT))
	testenv.Await(t, "the end of the command", c.ended)
	if took := time.Since(first); took >= time.Minute {
		t.Errorf("ended after %v: by the limit of Close, not by the second signal", took)
	}
	c.wantStatus(t, 130)
	c.stderr.awaitText(t, "unconfirmed")
}

// With --count, the broker delivers only as many requests as the command answers. Messages without a
// reply subject do not count.
func TestReplyCount(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, url string) {
		few := start(t, nil, "", "reply", "-s", url, "few", "--echo", "--count", "3")
		requestUntilAnswered(t, url, "few")
		run(t, 0, "pub", "-s", url, "few", "no request")
		requestUntilAnswered(t, url, "few")
		requestUntilAnswered(t, url, "few")
		few.wantStatus(t, 0)

		one := start(t, nil, "", "reply", "-s", url, "one", "--echo", "--count", "2", "--sleep", "50ms")
		requestUntilAnswered(t, url, "one")
		// There is no responder for the second request. Its answer can arrive first, depending on
		// the time between the two.
		answer := sendRequests(t, url, "one", "taken", "beyond")
		got, err := answer()
		second, secondErr := answer()
		if err != nil {
			got, err, second, secondErr = second, secondErr, got, err
		}
		if got != "taken" || err != nil || !errors.Is(secondErr, nats.ErrNoResponders) {
			t.Errorf("answers %q, %v and %q, %v; want one to the first request, and no responders for the other", got, err, second, secondErr)
		}
		one.wantStatus(t, 0)
	})
}
