//go:build slow

package docs

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"vigil/broker/brokertest"
	"vigil/internal/testsupport/testenv"
)

// aroundFragments makes a program of the page's fragments. Its argument selects the part to run.
const aroundFragments = `package main

import ("context"; "fmt"; "log"; "os"; "vigil/publisher"; "vigil/subscriber")

var ctx, url = context.Background(), "nats://127.0.0.1:4222"

func main() {
	parts := map[string]func() error{"subscribe": subscribe, "publish": publish, "durable": durable}
	check(parts[os.Args[1]]())
}

func check(err error) { if err != nil { log.Fatal(err) } }

func handle(m *subscriber.Msg) { fmt.Println(string(m.Data)) }

func subscribe() error { %s return err }

func publish() error { %s check(err); %s check(err); %s return err }

func durable() error {
	sub, connectErr := subscriber.Connect(ctx, url, subscriber.Config{})
	check(connectErr)
	%s check(err)
	select {}
}
`

// A reader can follow docs/go.md from top to bottom, at one broker. The code and the commands come from the page.
func TestGoPageInOrder(t *testing.T) {
	t.Parallel()
	shown := blocks(readFile(t, workerPage), "go", "sh")
	if len(shown) != 8 {
		t.Fatalf("%s has %d blocks, but this test follows 8", workerPage, len(shown))
	}
	subscribe, publish, storeOrder, storeJob := shown[0], shown[1], shown[2], shown[3]
	worker, runWorker, durable, workQueue := shown[4], shown[5], shown[6], shown[7]
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	fragments := buildProgram(t, fmt.Sprintf(aroundFragments, subscribe, publish, storeOrder, storeJob, durable), b.URL())
	workerProgram := buildProgram(t, worker, b.URL())
	vigil := filepath.Join(t.TempDir(), "vigil.exe")
	runGo(t, "build", "-ldflags=-s -w", "-o", vigil, "../cmd/vigil")

	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	run := func(program string, args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	follow := func(commands string) {
		for line := range strings.Lines(commands) {
			if line == "go run .\n" {
				awaitJobs := startPrinter(ctx, t, workerProgram)
				awaitJobs("hello", "hello")
				continue
			}
			args := strings.Fields(strings.ReplaceAll(line, `"`, ""))[1:]
			run(vigil, append(args, "--server", b.URL())...)
		}
	}

	awaitOrders := startPrinter(ctx, t, fragments, "subscribe")
	b.AwaitSubscribers(t, "orders.>", 1, brokertest.Within(testenv.Patience))
	run(fragments, "publish")
	awaitOrders("orders.new: 3 apples")
	follow(runWorker)
	awaitEarlierOrders := startPrinter(ctx, t, fragments, "durable")
	awaitEarlierOrders("2 pears")
	follow(workQueue) // fails unless it describes the existing queue
}

// startPrinter starts a program. await checks its first lines of output, and then kills it.
func startPrinter(ctx context.Context, t *testing.T, path string, args ...string) (await func(lines ...string)) {
	program := exec.CommandContext(ctx, path, args...)
	program.Stderr = t.Output()
	stdout, err := program.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, program.Start())
	kill := func() { _, _ = program.Process.Kill(), program.Wait() }
	t.Cleanup(kill)
	return func(lines ...string) {
		t.Helper()
		defer kill()
		output := bufio.NewReader(stdout)
		for _, want := range lines {
			if got, err := output.ReadString('\n'); got != want+"\n" {
				t.Fatalf("the program prints %q, %v; want %q", got, err, want)
			}
		}
	}
}
