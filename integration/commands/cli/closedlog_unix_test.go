//go:build slow && unix

package cli_test

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/rawconn"
)

// unreadProcess is a program whose standard output and error go into a pipe without a reader.
type unreadProcess struct {
	*exec.Cmd
	ended chan struct{}
}

func startUnread(t *testing.T, path string, args ...string) *unreadProcess {
	t.Helper()
	reader, writer, err := os.Pipe()
	testenv.Must(t, err)
	defer writer.Close()
	testenv.Must(t, reader.Close())
	p := &unreadProcess{exec.Command(path, args...), make(chan struct{})}
	p.Env = []string{"HOME=" + t.TempDir(), "PATH=" + os.Getenv("PATH"), testenv.NoDefaultStore}
	p.Stdout, p.Stderr = writer, writer
	testenv.Must(t, p.Start())
	// This goroutine ends with the process. The cleanup waits for it.
	go func() {
		_ = p.Wait() // ProcessState has the result
		close(p.ended)
	}()
	t.Cleanup(func() {
		_ = p.Process.Kill()
		<-p.ended
	})
	return p
}

func (p *unreadProcess) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// await waits for a condition. It fails the test if the process ends.
func (p *unreadProcess) await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	testenv.Eventually(t, what, func() bool { return p.hasEnded() || holds() })
	if p.hasEnded() {
		t.Fatalf("ended before %s: %v", what, p.ProcessState)
	}
}

// Each of these commands prints its address before it handles SIGTERM.
func TestServersOutliveTheirLog(t *testing.T) {
	t.Parallel()
	b := runBroker(t, "-p", "-1")
	ping := func(t *testing.T, addr string) { rawconn.Dial(t, addr).Exchange(t, "CONNECT {}\r\nPING\r\n", "PONG") }
	getPage := func(t *testing.T, addr string) {
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: patience}
		answer, err := client.Get("http://" + addr)
		testenv.Must(t, err)
		testenv.Must(t, answer.Body.Close())
	}
	for name, tc := range map[string]struct {
		program string
		args    []string // the port follows
		use     func(t *testing.T, addr string)
	}{
		"broker":        {"vigil", []string{"broker", "-p"}, ping},
		"test-broker":   {"vigil", []string{"test-broker", "--port"}, ping},
		"proxy":         {"vigil", []string{"proxy", "-s", b.url, "--listen"}, ping},
		"doctor":        {"vigil", []string{"doctor", "-s", b.url, "--serve"}, getPage},
		"lesson server": {"vigil-lab", []string{"lesson", "server", "--port"}, func(*testing.T, string) {}},
	} {
		t.Run(name, func(t *testing.T) {
			port := strconv.Itoa(testenv.Port(t))
			addr := "127.0.0.1:" + port
			p := startUnread(t, commands.Path(t, tc.program), append(tc.args, port)...)
			p.await(t, "a connection", func() bool {
				conn, err := net.Dial("tcp", addr)
				if err == nil {
					conn.Close()
				}
				return err == nil
			})
			tc.use(t, addr)
			testenv.Must(t, p.Process.Signal(syscall.SIGTERM))
			testenv.Await(t, "the end", p.ended)
			if status := p.ProcessState.ExitCode(); status != 0 && status != 130 {
				t.Errorf("ended with %v", p.ProcessState)
			}
		})
	}
}

// The program of --command must not inherit an ignored SIGPIPE.
func TestReplyOutlivesItsLog(t *testing.T) {
	t.Parallel()
	b := runBroker(t, "-p", "-1")
	const script = `[ "$NATS_REQUEST_BODY" = fail ] && exit 1; sh -c 'kill -s PIPE $$; printf survived'; printf done`
	p := startUnread(t, program(t), "reply", "-s", b.url, "work", "--within", "relaxed", "--command", script)
	nc, err := natsclient.Connect(b.url)
	testenv.Must(t, err)
	defer nc.Close()
	p.await(t, "a reply", func() bool {
		_, err := nc.Request("work", nil, patience)
		return err == nil
	})
	answer := sendRequests(t, b.url, "work", "fail", "next") // the command logs the failure
	if got, err := answer(); got != "done" {
		t.Errorf("got %q (%v), want done", got, err)
	}
}

func TestSubEndsWithItsReader(t *testing.T) {
	t.Parallel()
	b := runBroker(t, "-p", "-1")
	p := startUnread(t, program(t), "sub", "-s", b.url, "news")
	pub := rawconn.Dial(t, b.url)
	testenv.Eventually(t, "the end of vigil sub", func() bool {
		pub.Exchange(t, "PUB news 0\r\n\r\nPING\r\n", "PONG")
		return p.hasEnded()
	})
	if signal := p.ProcessState.Sys().(syscall.WaitStatus).Signal(); signal != syscall.SIGPIPE {
		t.Errorf("ended with %v, want SIGPIPE", p.ProcessState)
	}
}
