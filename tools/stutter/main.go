//go:build unix

// Command stutter runs a test program, and stops and continues it at random, as an overloaded machine does. A test that
// depends on a short timer then fails within a few runs, and not once in hundreds.
//
//	go build -C tools -o /tmp/stutter ./stutter
//	go test -count=1 -p 8 -exec /tmp/stutter ./...
//
// Child processes of the program keep running, so their timers fire, too.
package main

import (
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// rhythm describes the stops of one program.
type rhythm struct {
	stops  int
	length time.Duration // of each stop
	step   time.Duration // before stop n, the program runs for at most n steps: short programs get stops, too
}

// usual has stops that are longer than the 2 s of the heartbeat, of nats.go's connect and of nats-server's first PING.
var usual = rhythm{stops: 12, length: 2500 * time.Millisecond, step: 150 * time.Millisecond}

func main() {
	log.SetFlags(0)
	log.SetPrefix("stutter: ")
	if len(os.Args) < 2 {
		log.Fatal("want a program and its arguments")
	}
	cmd := exec.Command(os.Args[1], os.Args[2:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := usual.run(cmd); err != nil {
		log.Fatal(err)
	}
}

func (r rhythm) run(cmd *exec.Cmd) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // Ends with the program; run waits for it.
	for n := range r.stops {
		select {
		case err := <-ended:
			return err
		case <-time.After(rand.N(time.Duration(n+1) * r.step)):
		}
		_ = cmd.Process.Signal(syscall.SIGSTOP) // a signal to a child fails only if that has ended
		time.Sleep(r.length)
		_ = cmd.Process.Signal(syscall.SIGCONT)
	}
	return <-ended
}
