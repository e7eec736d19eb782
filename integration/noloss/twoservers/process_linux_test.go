//go:build slow

package twoservers_test

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	processes "vigil/internal/lab/cluster"
	"vigil/internal/testenv"
)

func init() {
	roles["crowd"] = role(beCrowd)
	roles["counter"] = role(beCounter)
}

// role makes a program out of start. Its argument is a configuration in JSON. When start has returned, the program writes
// a line. Then it reads requests from its standard input, and writes the answers, until the input ends.
func role[Config, Request, Answer any](start func(Config) (func(Request) (Answer, error), error)) func([]string) error {
	return func(args []string) error {
		var cfg Config
		if err := json.Unmarshal([]byte(args[0]), &cfg); err != nil {
			return err
		}
		handle, err := start(cfg)
		if err != nil {
			return err
		}
		in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
		var answer Answer
		for {
			if err := out.Encode(answer); err != nil {
				return err
			}
			var request Request
			if err := in.Decode(&request); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			if answer, err = handle(request); err != nil {
				return err
			}
		}
	}
}

// process is a running role.
type process[Request, Answer any] struct {
	t   testing.TB
	cmd *exec.Cmd
	in  *json.Encoder
	out *json.Decoder
}

// startProcess starts a role, and waits until it is ready.
func startProcess[Request, Answer any](t testing.TB, name string, cfg any) *process[Request, Answer] {
	t.Helper()
	arg, err := json.Marshal(cfg)
	testenv.Must(t, err)
	self, err := os.Executable()
	testenv.Must(t, err)
	cmd := exec.Command(self, name, string(arg))
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	testenv.Must(t, err)
	out, err := cmd.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, cmd.Start())
	p := &process[Request, Answer]{t: t, cmd: cmd, in: json.NewEncoder(in), out: json.NewDecoder(out)}
	t.Cleanup(p.kill)
	testenv.Must(t, p.out.Decode(new(Answer)))
	return p
}

func (p *process[Request, Answer]) call(request Request) (answer Answer) {
	p.t.Helper()
	testenv.Must(p.t, p.in.Encode(request))
	testenv.Must(p.t, p.out.Decode(&answer))
	return answer
}

// kill ends the process. More than one call is harmless.
func (p *process[Request, Answer]) kill() {
	p.cmd.Process.Kill()
	p.cmd.Wait()
}

// startServerProcesses starts a cluster in which each server is a process. All get the same settings.
func startServerProcesses(t testing.TB, settings string) processes.Cluster {
	t.Helper()
	return processes.Start(t, processes.Config{
		OnLoopback: true,
		NoLocal:    true,
		Settings:   func(int, *processes.Server) string { return settings },
	})
}
