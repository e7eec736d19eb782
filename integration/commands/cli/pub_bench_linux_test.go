//go:build slow

package cli_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
)

// BenchmarkStoreLines pipes lines of 100 bytes to vigil pub --jetstream, and to a program with nats.go's PublishAsync.
// That program runs with and without message IDs, which vigil always sends, and which cost the server time. The peak
// memory should be the same for both numbers of lines.
//
//	go test -tags slow -run '^$' -bench StoreLines -benchtime 3x ./integration/commands/cli
func BenchmarkStoreLines(b *testing.B) {
	vigil := commands.Path(b, "vigil")
	publishers := []struct {
		name string
		args []string
	}{
		{"vigil-pub", []string{vigil, "pub", "lines", "-", "--jetstream"}},
		{"PublishAsync", []string{os.Args[0], publishAsyncArg, "plain"}},
		{"PublishAsync-with-IDs", []string{os.Args[0], publishAsyncArg, "ids"}},
	}
	for _, serverName := range []string{"vigil", "nats-server"} {
		for _, lines := range []int{100_000, 1_000_000} {
			for _, p := range publishers {
				b.Run(fmt.Sprintf("%s/%d/%s", serverName, lines, p.name), func(b *testing.B) {
					storeLines(b, startBenchServer(b, serverName), p.args, lines)
				})
			}
		}
	}
}

// startBenchServer starts a server with JetStream, and returns its URL.
func startBenchServer(b *testing.B, name string) string {
	if name == "nats-server" {
		return natsserver.Start(b, server.Options{JetStream: true, StoreDir: b.TempDir()}).ClientURL()
	}
	url, _ := startBenchBroker(b)
	return url
}

// startBenchBroker starts the broker with JetStream as a process.
func startBenchBroker(b *testing.B) (url string, pid int) {
	cmd := exec.CommandContext(b.Context(), commands.Path(b, "vigil"), "broker", "-p", "-1", "--jetstream", "--store_dir", b.TempDir())
	out := testenv.MustGet[io.ReadCloser](b)(cmd.StdoutPipe())
	testenv.Must(b, cmd.Start())
	b.Cleanup(func() { _ = cmd.Wait() }) // the end of the context has killed it
	return strings.TrimSpace(testenv.MustGet[string](b)(bufio.NewReader(out).ReadString('\n'))), cmd.Process.Pid
}

// storeLines measures one publisher, from its start to its exit.
func storeLines(b *testing.B, url string, args []string, lines int) {
	nc := testenv.MustGet[*nats.Conn](b)(natsclient.Connect(url))
	defer nc.Close()
	js := testenv.MustGet[jetstream.JetStream](b)(jetstream.New(nc, jetstream.WithDefaultTimeout(patience)))
	thousandLines := []byte(strings.Repeat(strings.Repeat("x", 100)+"\n", 1000))
	var cpu time.Duration
	var peak float64
	for b.Loop() {
		b.StopTimer()
		stream := createStream(b, js, jetstream.StreamConfig{Name: "lines"})
		cmd := exec.CommandContext(b.Context(), args[0], args[1:]...)
		cmd.Env = []string{"NATS_URL=" + url, "HOME=" + b.TempDir()}
		input := testenv.MustGet[io.WriteCloser](b)(cmd.StdinPipe())
		b.StartTimer()

		testenv.Must(b, cmd.Start())
		for range lines / 1000 {
			testenv.MustGet[int](b)(input.Write(thousandLines))
		}
		peak = max(peak, peakMiB(b, cmd.Process.Pid))
		input.Close()
		testenv.Must(b, cmd.Wait())

		b.StopTimer()
		cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		info := testenv.MustGet[*jetstream.StreamInfo](b)(stream.Info(b.Context()))
		if info.State.Msgs != uint64(lines) {
			b.Fatalf("the stream has %d of %d lines", info.State.Msgs, lines)
		}
		testenv.Must(b, js.DeleteStream(b.Context(), "lines"))
		b.StartTimer()
	}
	total := float64(b.N * lines)
	b.ReportMetric(total/b.Elapsed().Seconds(), "lines/s")
	b.ReportMetric(float64(cpu)/total, "CPU-ns/line")
	b.ReportMetric(peak, "peak-MiB")
}

// peakMiB returns the highest resident memory of a running process. The value of getrusage would include its parent's.
func peakMiB(b *testing.B, pid int) float64 {
	status := testenv.MustGet[[]byte](b)(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)))
	_, value, _ := strings.Cut(string(status), "VmHWM:")
	var kiB float64
	testenv.MustGet[int](b)(fmt.Sscan(value, &kiB))
	return kiB / 1024
}

// publishAsyncArg makes the test program run publishAsync instead of the tests.
const publishAsyncArg = "publish-async"

func init() {
	if len(os.Args) != 3 || os.Args[1] != publishAsyncArg {
		return
	}
	result := make(chan error)
	// Ends with the input. The goroutine of init is locked to its thread, which would make nats.go slower.
	go func() { result <- publishAsync(os.Args[2] == "ids") }()
	if err := <-result; err != nil {
		panic(err)
	}
	os.Exit(0)
}

// publishAsync stores the lines of standard input with nats.go.
func publishAsync(withIDs bool) error {
	nc, err := natsclient.Connect(os.Getenv("NATS_URL"))
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	wait := jetstream.WithStallWait(patience)
	lines := bufio.NewScanner(os.Stdin)
	for n := 0; lines.Scan(); n++ {
		id := ""
		if withIDs {
			id = strconv.Itoa(n)
		}
		if _, err := js.PublishAsync("lines", bytes.Clone(lines.Bytes()), wait, jetstream.WithMsgID(id)); err != nil {
			return err
		}
	}
	<-js.PublishAsyncComplete()
	return lines.Err()
}
