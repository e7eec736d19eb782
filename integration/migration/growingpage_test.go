//go:build slow

package migration_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
	"vigil/internal/testenv/natsserver"
)

// The configuration files and the vigil commands come from docs/reference/leaf-and-move.md, with other ports. nats.go does the work
// of the nats tool.
func TestGrowingPage(t *testing.T) {
	natsserver.Need(t, "2.14", "vigil move")
	t.Parallel()
	text, err := os.ReadFile("../../docs/reference/leaf-and-move.md")
	testenv.Must(t, err)
	page, dir, addrs := string(text), t.TempDir(), map[string]string{}
	localize := func(text string) string {
		text = regexp.MustCompile(`store_dir: (\w+)`).ReplaceAllString(text, `store_dir: "`+filepath.ToSlash(dir)+`/$1"`)
		return regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(text, func(addr string) string {
			if addrs[addr] == "" {
				addrs[addr] = fmt.Sprint("127.0.0.1:", testenv.Port(t))
			}
			return addrs[addr]
		})
	}
	between := func(start, end string) string {
		_, rest, _ := strings.Cut(page, start)
		part, _, ok := strings.Cut(rest, end)
		if !ok {
			t.Fatalf("the page has no %q", start)
		}
		return part
	}

	var hubs hubCluster
	for n := 1; n <= 3; n++ {
		httpAddr := localize(fmt.Sprint("127.0.0.1:", n))
		config := localize(strings.ReplaceAll(between("cat > hub$n.conf <<EOF\n", "EOF"), "$n", strconv.Itoa(n)))
		s := cluster.StartFromText(t, config+"http: "+httpAddr)
		hubs = append(hubs, &hub{Server: s, httpAddr: httpAddr})
	}
	hubs.awaitStreams(t) // vigil reply answers only once, and a cluster that is still forming can lose that answer
	config := localize(between("cat > vigil.conf <<EOF\n", "EOF"))
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "vigil.conf"), []byte(config), 0o600))
	url := localize("nats://127.0.0.1:4222")

	// vigil runs the page's line with a command. It returns the output, unless the line ends with &.
	path := commands.Path(t, "vigil")
	ctx, cancel := context.WithTimeout(t.Context(), 2*testenv.Patience)
	defer cancel()
	vigil := func(command string) (string, error) {
		line, _, _ := strings.Cut(between("\nvigil "+command+" ", "\n"), "#")
		line, background := strings.CutSuffix(strings.TrimSpace(localize(line)), "&")
		cmd := exec.CommandContext(ctx, path, strings.Fields(command+" "+line)...)
		cmd.Dir, cmd.Env = dir, append(rig.UserEnv(), "XDG_CONFIG_HOME="+dir, "NATS_URL="+url)
		if !background {
			out, err := cmd.Output()
			if exit, ok := errors.AsType[*exec.ExitError](err); ok {
				out = append(out, exit.Stderr...)
			}
			return string(out), err
		}
		cmd.Stdout = t.Output()
		cmd.Stderr = cmd.Stdout
		t.Cleanup(func() { _ = cmd.Wait() }) // ctx has killed it, if it still ran
		return "", cmd.Start()
	}
	if n := strings.Count(page, "\nvigil "); n != 5 {
		t.Errorf("the page has %d vigil commands, and the test runs 5", n)
	}
	for _, command := range []string{"broker", "context", "reply"} {
		if out, err := vigil(command); err != nil {
			t.Fatalf("vigil %s: %v\n%s", command, err, out)
		}
		awaitListener(t, url) // vigil reply tries only once
	}
	var last string
	testenv.Eventually(t, "the answer to vigil req", func() bool {
		out, err := vigil("req")
		if out != last {
			t.Log("vigil req:", out)
			last = out
		}
		return err == nil && strings.Contains(out, "noon")
	})

	js, err := jetstream.New(connectTo(t, url), jetstream.WithDefaultTimeout(testenv.Patience))
	testenv.Must(t, err)
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	testenv.Must(t, err)
	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing"})
	testenv.Must(t, err)
	for range 100 {
		_, err := js.PublishAsync("orders.new", nil)
		testenv.Must(t, err)
	}
	testenv.Await(t, "the acknowledgements", js.PublishAsyncComplete())
	testenv.Must(t, nextMessage(t, consumer).DoubleAck(ctx))

	out, err := vigil("move")
	pause := regexp.MustCompile(`switched in \S+;`)
	if want := between("```text\n", "```"); err != nil || pause.ReplaceAllString(out, "") != pause.ReplaceAllString(want, "") {
		t.Fatalf("vigil move: %v\n%s\nThe page has:\n%s", err, out, want)
	}
	if ack, err := js.Publish(ctx, "orders.new", nil); err != nil || ack.Domain != "hub" || ack.Sequence != 101 {
		t.Errorf("the next message: %+v, %v", ack, err)
	}
}

func awaitListener(t *testing.T, url string) {
	testenv.Eventually(t, "a listener at "+url, func() bool {
		conn, err := net.Dial("tcp", strings.TrimPrefix(url, "nats://"))
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}
