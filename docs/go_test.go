//go:build slow

package docs

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"vigil/broker/brokertest"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// aroundFragments makes a program of the page's fragments. Its argument selects the part to run, and a second one the server.
const aroundFragments = `package main

import ("context"; "crypto/sha256"; "fmt"; "log"; "io"; "os"; "strings"; "time"; "vigil/publisher"; "vigil/subscriber")

var ctx, url = context.Background(), "nats://127.0.0.1:4222"

func main() {
	parts := map[string]func() error{"subscribe": subscribe, "publish": publish, "durable": durable, "respond": respond, "request": request,
		"fail": fail, "return": returnFailed}
	if len(os.Args) > 2 { url = os.Args[2] }
	check(parts[os.Args[1]]())
}

func check(err error) { if err != nil { log.Fatal(err) } }

func handle(m *subscriber.Msg) { fmt.Println(string(m.Data)) }

func subscribe() error { %[1]s return err }

func publish() error {
	%[2]s check(err)
	for range 2 { %[5]s check(err) }
	_, err = pub.Store(ctx, "orders.new", []byte("the last order"))
	check(err)
	%[6]s return err
}

// respond stops at the end of its input, because Windows has no SIGTERM.
func respond() error {
	var stop func()
	ctx, stop = context.WithCancel(ctx)
	go func() { io.Copy(io.Discard, os.Stdin); stop() }()
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{})
	check(err)
	%[3]s
}

// findPrice finishes a slow request only after the stop.
func findPrice(_ context.Context, item []byte) []byte {
	if string(item) == "slow" {
		fmt.Println("running")
		<-ctx.Done()
	}
	return []byte("2 euros")
}

func request() error {
	pub, connectErr := publisher.Connect(ctx, url, publisher.Config{})
	check(connectErr)
	%[4]s return nil
}

func durable() error {
	sub, connectErr := subscriber.Connect(ctx, url, subscriber.Config{})
	check(connectErr)
	%[7]s check(err)
	select {}
}

%[8]s

// fail gives up a job twice, as if its ack were lost.
func fail() error {
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{})
	check(err)
	pub, err := publisher.From(sub)
	check(err)
	header := publisher.Header{"Trace": {"7"}, "Nats-Msg-Id": {"job-1"}, "Nats-Expected-Stream": {"JOBS"}}
	_, err = pub.StoreMsg(ctx, &publisher.Msg{Subject: "jobs.mail", Header: header, Data: []byte("bad")})
	check(err)
	done := make(chan struct{})
	_, err = sub.SubscribeFunc("jobs.>", func(m *subscriber.Msg) {
		check(giveUp(ctx, pub, m, fmt.Errorf("no\naddress")))
		if m.Deliveries == 1 {
			check(m.Retry(0))
		} else {
			close(done)
		}
	}, subscriber.Replay(subscriber.Workers("worker")))
	check(err)
	<-done
	return sub.Drain(ctx)
}

// returnFailed also prints the returned job.
func returnFailed() error {
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{})
	check(err)
	pub, err := publisher.From(sub)
	check(err)
	%[9]s check(err)
	_, err = sub.SubscribeFunc("jobs.>", func(m *subscriber.Msg) {
		fmt.Println(m.Subject, string(m.Data), m.Header.Get("Trace"), m.Header.Get("Original-Id"))
	}, subscriber.Replay(subscriber.Workers("worker")))
	check(err)
	select {}
}
`

// A reader can follow docs/go.md from top to bottom, at one broker. The code and the commands come from the page.
func TestGoPageInOrder(t *testing.T) {
	t.Parallel()
	shown := blocks(readFile(t, workerPage), "go", "sh")
	cache := blockWith(t, workerPage, "type cache struct")  // see cache_test.go
	storeFaster := blockWith(t, workerPage, "StoreAsync")   // see storefaster_test.go
	rollout := blockWith(t, workerPage, "ErrStreamDiffers") // see rollout_test.go
	outbox := blockWith(t, workerPage, "StoreMsgAsync")     // these three: see outbox_test.go
	backlog, batches := blockWith(t, workerPage, ".Backlog()"), blockWith(t, workerPage, ".Batches(")
	shown = slices.DeleteFunc(shown, func(block string) bool {
		return slices.Contains([]string{cache, storeFaster, rollout, outbox, backlog, batches}, block)
	})
	if len(shown) != 13 {
		t.Fatalf("%s has %d further blocks, but this test follows 13", workerPage, len(shown))
	}
	subscribe, publish, respond, request := shown[0], shown[1], shown[2], shown[3]
	storeOrder, storeJob := shown[4], shown[5]
	worker, runWorker, durable := shown[6], shown[7], shown[12]
	addFailed, giveUp, listFailed, returnFailed := shown[8], shown[9], shown[10], shown[11]
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	source := fmt.Sprintf(aroundFragments, subscribe, publish, respond, request, storeOrder, storeJob, durable, giveUp, returnFailed)
	fragments := buildProgram(t, source, b.URL())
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
	checkRequestAndReply(ctx, t, b, fragments)
	follow(runWorker)
	awaitEarlierOrders := startPrinter(ctx, t, fragments, "durable")
	// The stream has dropped the second message with the ID.
	awaitEarlierOrders("2 pears", "the last order")

	// The killed worker may have left its jobs unacked, so the failed job gets a server of its own.
	b = brokertest.Start(t, brokertest.Config{JetStream: true})
	serverOfFailed := b.URL()
	follow("vigil stream add JOBS --subjects jobs.> --retention work\n" + addFailed)
	run(fragments, "fail", serverOfFailed)
	awaitList := startPrinter(ctx, t, vigil, append(strings.Fields(listFailed)[1:], "--server", serverOfFailed)...)
	awaitList("[failed.jobs.mail] bad")
	checkOneFailedJob(ctx, t, b)
	awaitReturn := startPrinter(ctx, t, fragments, "return", serverOfFailed)
	awaitReturn("jobs.mail bad 7 job-1")
}

func checkOneFailedJob(ctx context.Context, t *testing.T, b *brokertest.Broker) {
	pub := queueTest{T: t, ctx: ctx, broker: b}.connectPublisher(publisher.Config{})
	info, err := pub.Request(ctx, "$JS.API.STREAM.INFO.FAILED_JOBS", nil)
	testenv.Must(t, err)
	if !strings.Contains(string(info.Data), `"messages":1,`) {
		t.Errorf("FAILED_JOBS must have one copy of the job: %s", info.Data)
	}
}

// checkRequestAndReply runs the page's request against its responder. It then stops the responder while requests run.
func checkRequestAndReply(ctx context.Context, t *testing.T, b *brokertest.Broker, fragments string) {
	responder := exec.CommandContext(ctx, fragments, "respond")
	var logged strings.Builder
	responder.Stderr = &logged
	stdin, err := responder.StdinPipe()
	testenv.Must(t, err)
	stdout, err := responder.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, responder.Start())
	defer func() { _, _ = responder.Process.Kill(), responder.Wait() }()
	b.AwaitSubscribers(t, "price.of", 1, brokertest.Within(testenv.Patience))
	awaitReply := startPrinter(ctx, t, fragments, "request")
	awaitReply("2 euros")

	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{KeepTrying: true, Heartbeat: heartbeat.Relaxed()})
	testenv.Must(t, err)
	defer pub.Close()
	const running = 4
	results, output := make(chan error, running), bufio.NewReader(stdout)
	for range running {
		go func() { // ends with the reply, or when pub is closed
			_, err := pub.Request(ctx, "price.of", []byte("slow"))
			results <- err
		}()
		_, err := output.ReadString('\n') // the handler has begun
		testenv.Must(t, err)
	}
	testenv.Must(t, stdin.Close())
	if err := responder.Wait(); err != nil || logged.Len() > 0 {
		t.Fatalf("the responder ends with %v, and logs:\n%s", err, &logged)
	}
	for range running {
		testenv.Must(t, testenv.Await(t, "the reply to a running request", results))
	}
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
