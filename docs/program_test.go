//go:build slow

package docs

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"vigil/broker/brokertest"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// Each complete file on a page can be copied, and runs.
func TestProgramsOfThePages(t *testing.T) {
	for _, page := range pages(t) {
		for i, block := range blocks(readFile(t, page), "go") {
			if !isComplete(block) || page == workerPage {
				continue
			}
			t.Run(fmt.Sprint(page, "#", i), func(t *testing.T) {
				t.Parallel()
				switch {
				case page == "docs/testing.md":
					checkTestOfTheWorker(t, block)
				case strings.Contains(block, "\nfunc Test"):
					runGo(t, "test", "-vet=off", "-ldflags=-s -w", save(t, "orders_test.go", block))
				default:
					checkProgram(t, block)
				}
			})
		}
	}
}

func checkTestOfTheWorker(t *testing.T, test string) {
	shown := blocks(readFile(t, workerPage), "go")
	worker := save(t, "main.go", shown[slices.IndexFunc(shown, isComplete)])
	testFile := filepath.Join(filepath.Dir(worker), "main_test.go")
	testenv.Must(t, os.WriteFile(testFile, []byte(test), 0o644))
	runGo(t, "test", "-ldflags=-s -w", worker, testFile)
}

// buildProgram builds a program that connects to url, and returns its path.
func buildProgram(t *testing.T, text, url string) string {
	source := save(t, "main.go", strings.ReplaceAll(text, "nats://127.0.0.1:4222", url))
	binary := filepath.Join(filepath.Dir(source), "program.exe")
	runGo(t, "build", "-ldflags=-s -w", "-o", binary, source)
	return binary
}

// The examples that docs/go.md links to as complete programs run as such. They have no output to compare, so
// go test only compiles them.
func TestProgramsOfTheExamples(t *testing.T) {
	packageLine, function := regexp.MustCompile(`^package \w+`), regexp.MustCompile(`func Example\w*`)
	for _, name := range []string{"subscriber/example_program_test.go", "publisher/example_program_test.go", "publisher/example_from_test.go"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text := packageLine.ReplaceAllString(readFile(t, name), "package main")
			checkProgram(t, function.ReplaceAllString(text, "func main"))
		})
	}
}

// checkProgram builds and runs a program. A program that subscribes to "orders.>" must print an order, and any other
// one must exit without an error. A program that imports package publisher must publish the order.
func checkProgram(t *testing.T, text string) {
	b := brokertest.Start(t)
	binary := buildProgram(t, text, b.URL())

	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	receives, publishes := strings.Contains(text, `"orders.>"`), strings.Contains(text, `"vigil/publisher"`)
	var published <-chan *subscriber.Msg
	switch {
	case publishes && receives:
		published = listen(ctx, t, b.URL(), "bills.new")
	case publishes:
		published = listen(ctx, t, b.URL(), "orders.new")
	}

	program := exec.CommandContext(ctx, binary)
	if receives {
		stdout, err := program.StdoutPipe()
		if err == nil {
			err = program.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _, _ = program.Process.Kill(), program.Wait() }()
		b.AwaitSubscribers(t, "orders.>", 1)
		b.Publish(t, "orders.new", []byte("3 apples"))
		if line, err := bufio.NewReader(stdout).ReadString('\n'); line != "orders.new: 3 apples\n" {
			t.Errorf("the program prints %q, %v", line, err)
		}
	} else if out, err := program.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if publishes {
		if m := <-published; m == nil || string(m.Data) != "3 apples" {
			t.Errorf("the program publishes %v", m)
		}
	}
}

// listen returns the messages to a subject. The channel is closed when ctx ends.
func listen(ctx context.Context, t *testing.T, url, subject string) <-chan *subscriber.Msg {
	t.Helper()
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{Context: ctx, Heartbeat: heartbeat.Relaxed(), AttemptTimeout: testenv.Patience})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sub.Close() })
	s, err := sub.Subscribe(subject)
	if err == nil {
		err = sub.Flush(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s.Channel()
}

// save writes a file into a new directory, and returns its path.
func save(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func runGo(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", args[0], err, out)
	}
}
