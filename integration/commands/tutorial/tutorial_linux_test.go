//go:build slow

package tutorial_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	// The namespace has no network, so the modules for the tutorial's commands must be downloaded before.
	if out, err := exec.Command("go", "mod", "download").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "go mod download: %v\n%s", err, out)
		os.Exit(1)
	}
	os.Exit(fault.RunIsolated(m.Run))
}

// reader follows the tutorial.
type reader struct {
	t                *testing.T
	page, readme     *page
	broker, sub, pub *terminal // terminals 1, 2 and 3
}

func TestTutorial(t *testing.T) {
	testenv.NeedHosts(t, fault.IsolationError())
	env := environment(t)
	r := &reader{
		t:      t,
		page:   readPage(t, "docs/tutorial.md", "# Tutorial"),
		readme: readPage(t, "README.md", "## Crash a broker"),
		broker: openTerminal(t, "terminal 1", env),
		sub:    openTerminal(t, "terminal 2", env),
		pub:    openTerminal(t, "terminal 3", env),
	}
	r.broker.run(r.page.next("sh")[0])
	r.killTheBroker()
	r.askTheDoctor()
	r.suspendTheSubscriber()
	r.crashWithoutFIN()
	r.crashWithConfirmed()
	r.crashWithStream()
	r.runAsTest()
	if len(r.page.blocks) > 0 {
		t.Errorf("the test has not tried: %q", r.page.blocks)
	}
}

// environment returns the variables of a user without NATS settings, whose go command installs into a new directory.
func environment(t *testing.T) []string {
	bin := t.TempDir()
	goEnv := testenv.MustGet[[]byte](t)(exec.Command("go", "env", "GOENV").Output())
	env := slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "NATS_") })
	return slices.Clip(append(env, "GOBIN="+bin, "PATH="+bin+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+bin,
		"GOENV="+strings.TrimSpace(string(goEnv)), "GOPROXY=off", "GOSUMDB=off"))
}

// start types each command into the terminal of its program, and waits until the program is ready.
func (r *reader) start(commands []string) {
	r.t.Helper()
	for _, command := range commands {
		term := r.broker
		switch {
		case strings.HasPrefix(command, "vigil sub "):
			term = r.sub
		case strings.HasPrefix(command, "vigil pub "):
			term = r.pub
		}
		term.press(command + enter)
		term.await("nats://127.0.0.1:4222")
	}
}

func (r *reader) killTheBroker() {
	r.start(r.page.next("sh"))
	r.sub.await("[orders.new] order 1", "[orders.new] order 2")
	restart := r.page.next("sh")
	output := r.page.next("text")
	r.sub.await(output[0])
	r.start(restart)
	r.sub.await(output[1:]...)
}

// docs/operations.md suggests this experiment.
func (r *reader) askTheDoctor() {
	r.sub.press(ctrlZ)
	r.sub.awaitPrompt()
	const finding = "CRITICAL  orders.new: vigil sub is stale: it has not answered a PING"
	testenv.Eventually(r.t, finding, func() bool { return strings.Contains(r.sub.run("sleep 1; vigil doctor orders.new"), finding) })
	r.sub.press("fg" + enter)
	r.sub.await("[orders.new] order 1")
}

// The page's broker closes the subscriber after 30 s. This one needs 3 s.
func (r *reader) suspendTheSubscriber() {
	r.broker.interrupt()
	r.sub.position = len(r.sub.text())
	r.start([]string{"vigil broker --ping_interval 1s"})
	r.sub.await("resumed:", "[orders.new] order 1")

	r.sub.press(ctrlZ)
	r.sub.awaitPrompt()
	r.broker.await(r.page.next("text")...)
	r.broker.await(`name="vigil sub"`)
	r.sub.press("fg" + enter)
	r.sub.await(r.page.next("text")...)
	r.sub.await("[orders.new] order 1")
	r.pub.interrupt()
	r.sub.interrupt()
	r.broker.interrupt()
}

// The tutorial has the README's commands and output. Only its broker has streams, for the next step.
func (r *reader) crashWithoutFIN() {
	commands := r.page.next("sh")
	output := r.page.next("text")
	inREADME := slices.Concat(r.readme.next("sh"), r.readme.next("text"))
	inREADME[0] += " --jetstream"
	if inTutorial := slices.Concat(commands, output); !slices.Equal(inREADME, inTutorial) {
		r.t.Errorf("the README has %q, and the tutorial %q", inREADME, inTutorial)
	}
	r.start(commands)
	r.crashByHand(output)
	r.pub.await("unconfirmed")
	r.pub.interrupt()
	r.sub.interrupt()
}

// docs/guarantees.md names these flags.
func (r *reader) crashWithConfirmed() {
	from := r.sub.position
	r.start([]string{`vigil sub "orders.>" --drop-repeats`, `vigil pub orders.new "order {n}" --every 1s --count 0 --confirmed`})
	r.crashByHand([]string{"[orders.new] order 3", "lost:", "resumed:", "[orders.new] order 4"})
	r.sub.await("[orders.new] order 5", "[orders.new] order 6")
	r.checkOrders(from)
	r.pub.interrupt()
	r.sub.interrupt()
}

func (r *reader) crashWithStream() {
	from := r.sub.position
	commands := r.page.next("sh")
	output := r.page.next("text")
	r.sub.run(commands[0])
	r.start(commands[1:])
	r.sub.await(output[0], "Nats-Msg-Id:") // the page names the header only in its text
	r.crashByHand(output[:3])
	resumed := r.sub.position
	for _, line := range output[3:] { // their order depends on which client returns first
		r.sub.position = resumed
		r.sub.await(line)
	}

	r.sub.interrupt()
	r.sub.run("sleep 2") // the length of the subscriber's absence
	r.start(r.page.next("sh"))
	r.sub.await(r.page.next("text")...)
	r.sub.await(output[0], output[0], output[0])
	r.checkOrders(from)
	r.pub.interrupt()
	r.sub.interrupt()
	r.broker.interrupt()
}

var order = regexp.MustCompile(`\[orders\.new\] order (\d+)\n`)

// checkOrders checks that terminal 2 shows each order once and in order, after this position.
func (r *reader) checkOrders(from int) {
	r.t.Helper()
	for i, found := range order.FindAllStringSubmatch(r.sub.text()[from:], -1) {
		if found[1] != strconv.Itoa(i+1) {
			r.t.Fatalf("order %s has arrived in the place of %d", found[1], i+1)
		}
	}
}

// crashByHand presses Enter twice. output has an order, the line lost, and the lines after the restart.
func (r *reader) crashByHand(output []string) {
	r.sub.await(output[0], output[0], output[0])
	r.broker.press(enter)
	r.sub.await(output[1])
	r.pub.await("lost:")
	r.broker.press(enter)
	r.sub.await(output[2:]...)
}

func (r *reader) runAsTest() {
	dir := r.t.TempDir()
	source := strings.Join(r.page.next("go"), "\n") + "\n"
	testenv.Must(r.t, os.WriteFile(filepath.Join(dir, "orders_test.go"), []byte(source), 0o600))
	clone := testenv.MustGet[string](r.t)(filepath.Abs(root))
	r.broker.run("cd '" + dir + "'")
	var output string
	for _, command := range r.page.next("sh") {
		output = r.broker.run(strings.ReplaceAll(command, "PATH/TO/CLONE", "'"+clone+"'"))
		if status := r.broker.run("echo status $?"); !strings.Contains(status, "status 0") {
			r.t.Fatalf("%s has failed", command)
		}
	}
	for _, line := range r.page.next("text") {
		if !like(line).MatchString(output) {
			r.t.Errorf("go test has not printed %q", line)
		}
	}
}
