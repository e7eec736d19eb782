//go:build slow

package install_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
)

// program is the text of a program that imports Vigil. PATH is replaced by the module path.
const program = `package main

import (
	"context"
	"fmt"
	"log"

	"PATH/broker"
	"PATH/publisher"
	"PATH/subscriber"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		return err
	}
	defer b.Shutdown(ctx)
	sub, err := subscriber.Connect(ctx, b.URL(), subscriber.Config{})
	if err != nil {
		return err
	}
	defer sub.Close()
	orders, err := sub.Subscribe("orders.>")
	if err != nil {
		return err
	}
	if err := sub.Flush(ctx); err != nil {
		return err
	}
	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{})
	if err != nil {
		return err
	}
	defer pub.Close()
	if err := pub.Publish(ctx, "orders.new", []byte("3 apples")); err != nil {
		return err
	}
	for m, err := range orders.Messages(ctx) {
		if err != nil {
			return err
		}
		fmt.Printf("%s: %s\n", m.Subject, m.Data)
		break
	}
	return nil
}
`

// checkProgram fails the test unless the program in a module works.
func (s shell) checkProgram(t *testing.T) {
	t.Helper()
	s.run(t, "go", "mod", "tidy")
	if got := s.run(t, "go", "run", "."); got != "orders.new: 3 apples\n" {
		t.Errorf("the program prints %q", got)
	}
}

// A program gets Vigil from any git server with the commands in docs/install.md.
func TestModuleFromGit(t *testing.T) {
	testenv.NeedLong(t)
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(root, "docs", "install.md"))
	if err != nil {
		t.Fatal(err)
	}
	const address = "git.example.com/me/vigil.git"
	edit := regexp.MustCompile(`go mod edit [^\n]*=` + regexp.QuoteMeta(address) + `@main`).FindString(string(page))
	if edit == "" {
		if module := (shell{dir: root}).run(t, "go", "list", "-m"); strings.Contains(module, ".") {
			t.Skip("SKIP: this module has an address, which needs no replacement")
		}
		t.Fatal("the page does not say how")
	}
	repo := repository(t)
	repo.run(t, "git", "tag", "--delete", "v0.1.0") // the commands need no tag
	app := served(t, repo, address)
	app.run(t, "go", "mod", "init", "app")
	command := strings.Fields(edit)
	app.run(t, command[0], command[1:]...)
	app.write(t, "main.go", strings.ReplaceAll(program, "PATH", "vigil"))
	app.checkProgram(t)
}

// If the module is published under another path, go install and go get work.
func TestPublished(t *testing.T) {
	testenv.NeedLong(t) // it compiles everything again
	t.Parallel()
	const address = "github.com/example/vigil"
	repo := repository(t)
	repo.write(t, "docs/install.md", "changed\n")
	published := shell{filepath.Join(t.TempDir(), "new"), repo.env}
	if out := repo.run(t, "go", "run", "./internal/renamemodule", address, published.dir); !strings.Contains(out, "as module "+address) {
		t.Errorf("renamemodule prints %q", out)
	}
	published.commit(t)
	if page, err := os.ReadFile(filepath.Join(published.dir, "docs", "install.md")); err != nil || !strings.Contains(string(page), "go get "+address+"@v0") {
		t.Errorf("the published page is not the committed one, or does not tell the address: %v\n%s", err, page)
	}

	app := served(t, published, address)
	app.run(t, "go", "install", "-ldflags=-s -w", address+"/cmd/vigil@v0.1.0")
	bin := strings.TrimSpace(app.run(t, "go", "env", "GOBIN"))
	if got := app.run(t, filepath.Join(bin, "vigil"), "--version"); got != "vigil version v0.1.0\n" {
		t.Errorf("the installed program prints %q", got)
	}
	app.run(t, "go", "mod", "init", "app")
	app.run(t, "go", "get", address+"@v0.1.0")
	app.write(t, "main.go", strings.ReplaceAll(program, "PATH", address))
	app.checkProgram(t)

	// All packages can be built, and the tests of names and pages accept the new module path.
	published.run(t, "go", "vet", "-tags=slow", "./...")
	published.run(t, "go", "test", "-tags=slow", "./docs", "./internal/layers", "./internal/renamemodule", "./cmd/vigil", "-run", "Pages|Imports|Pure|Renaming|Program")
}

// guardedProgram is the text of a program that imports the small module. PATH is replaced by the module path.
const guardedProgram = `package main

import (
	"fmt"
	"log"
	"os"

	"github.com/nats-io/nats.go"

	"PATH/connection"
	"PATH/guard"
	"PATH/health"
)

func main() {
	events := make(chan connection.Event, 1)
	nc, err := nats.Connect(os.Args[1], guard.Option(guard.Config{OnEvent: func(e connection.Event) { events <- e }}))
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	_ = health.Handler(guard.Client(nc))
	fmt.Println(nats.Version, (<-events).Kind == connection.EventConnected)
}
`

// A program that imports the small module with the guard keeps its old nats.go.
func TestOnlyTheGuard(t *testing.T) {
	testenv.NeedLong(t) // it downloads and compiles an old nats.go
	t.Parallel()
	const address = "example.com/me/natsguard"
	small := shell{dir: filepath.Join(t.TempDir(), "new")}
	repository(t).run(t, "go", "run", "./internal/renamemodule", "-guard", address, small.dir)

	app := shell{t.TempDir(), []string{"GOWORK=off"}}
	app.write(t, "go.mod", "module app\n\ngo 1.27.0\n\nrequire github.com/nats-io/nats.go v1.49.0\n")
	app.write(t, "main.go", strings.ReplaceAll(guardedProgram, "PATH", address))
	app.run(t, "go", "mod", "edit", "-require="+address+"@v0.1.0", "-replace="+address+"="+small.dir)
	app.run(t, "go", "mod", "tidy")
	if got := app.run(t, "go", "run", ".", brokertest.Start(t).URL()); got != "1.49.0 true\n" {
		t.Errorf("the program prints %q", got)
	}
}
