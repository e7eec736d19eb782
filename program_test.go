package vigil

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"vigil/broker/brokertest"
)

// programs are the complete programs that the pages show, by the page.
var programs = map[string]string{
	"README.md": `
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"vigil/subscriber"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := receive(ctx, "nats://127.0.0.1:4222"); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func receive(ctx context.Context, url string) error {
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{
		OnEvent: func(e subscriber.Event) { log.Print(e) }, // connected, lost, resumed …
	})
	if err != nil {
		return err
	}
	defer sub.Close()
	orders, err := sub.Subscribe("orders.>")
	if err != nil {
		return err
	}
	for msg, err := range orders.Messages(ctx) {
		if err != nil {
			return err
		}
		fmt.Printf("%s: %s\n", msg.Subject, msg.Data)
	}
	return nil
}
`,
	"docs/keep-nats-go.md": `
package main

import (
	"fmt"
	"log"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
)

func main() {
	nc, err := nats.Connect("nats://127.0.0.1:4222",
		nats.MaxReconnects(-1), // by default, nats.go stops reconnecting after 60 attempts
		guard.Option(guard.Config{ // must be the last option
			OnEvent: func(e connection.Event) { log.Print(e) }, // connected, lost, resumed …
		}),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	if _, err := nc.Subscribe("orders.>", func(m *nats.Msg) { fmt.Printf("%s: %s\n", m.Subject, m.Data) }); err != nil {
		log.Fatal(err)
	}
	select {}
}
`,
}

// The complete programs of the pages receive a message.
func TestProgramsOfThePages(t *testing.T) {
	for page, text := range programs {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t)
			dir := t.TempDir()
			source, binary := filepath.Join(dir, "main.go"), filepath.Join(dir, "orders.exe")
			if err := os.WriteFile(source, []byte(strings.ReplaceAll(text, "nats://127.0.0.1:4222", b.URL())), 0o644); err != nil {
				t.Fatal(err)
			}
			if out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", binary, source).CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			program := exec.CommandContext(t.Context(), binary)
			stdout, err := program.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := program.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() { _, _ = program.Process.Kill(), program.Wait() }()
			b.AwaitSubscribers(t, "orders.>", 1)
			b.Publish(t, "orders.new", []byte("3 apples"))
			if line, err := bufio.NewReader(stdout).ReadString('\n'); line != "orders.new: 3 apples\n" {
				t.Errorf("the program prints %q, %v", line, err)
			}
		})
	}
}
