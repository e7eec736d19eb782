package fault

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

// maxURLLine is the maximum length of the line with the child's URL, in bytes. If a child writes more
// without a newline, StartProcess returns an error.
const maxURLLine = 4096

// pipeTimeout is how long the output pipes stay open after the child has ended. Children of the child
// may still write to them.
const pipeTimeout = time.Second

// Command describes how to start a broker process.
type Command struct {
	// Path is the executable; empty means the running executable.
	Path string
	// Args are the arguments after the program's name.
	Args []string
	// Env is added to the environment of this process. If a variable is set twice, the later value
	// is used.
	Env []string
	// Host is where the process runs; nil means in the network namespace of this process.
	Host *Host
	// Stderr receives the standard error of the process; it may be nil. One goroutine at a time
	// writes to it. The last lines are always kept, for the texts of errors.
	Stderr io.Writer
}

// Process is a broker that runs as a child of this process. It has its own process group, so a Ctrl-C
// in the terminal does not end it. It ends when this process ends: see ExitWithParent. The methods of
// Process may be called concurrently.
type Process struct {
	// Fixed after construction.
	cmd      *exec.Cmd
	url      string
	lifeline *os.File // the pipe of ExitWithParent; closed by startAndReap
	stderr   *tail
	done     chan struct{}

	// err is the child's exit error. It is written before done is closed, and read only afterwards.
	err error
}

// StartProcess starts c. The child must print its URL as the first line of its standard output when it
// is ready, and StartProcess waits for this line. Later output is discarded. If the child exits first
// or ctx is done, StartProcess kills the child and returns an error. The error has the child's exit status
// and the last lines of its standard error. ctx has no effect after StartProcess has returned.
func StartProcess(ctx context.Context, c Command) (*Process, error) {
	p, stdout, err := newProcess(c)
	if err != nil {
		return nil, fmt.Errorf("fault: start process: %w", err)
	}
	started := make(chan error, 1)
	// startAndReap ends when the child has been reaped, and closes p.done.
	go p.startAndReap(c.Host, stdout, started)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("fault: start process: %w", err)
	}

	line := make(chan string, 1)
	// read returns at the end of the child's output, or when stdout is closed. startAndReap waits for it.
	go stdout.read(line)
	select {
	case p.url = <-line:
		if p.url != "" {
			return p, nil
		}
		p.Kill()
		return nil, fmt.Errorf("fault: start process: it printed no URL: %s", p.exitText())
	case <-ctx.Done():
		p.Kill()
		return nil, fmt.Errorf("fault: start process: waiting for its URL: %w: %s", ctx.Err(), p.exitText())
	}
}

// newProcess creates the command and its pipes, but does not start the child.
func newProcess(c Command) (*Process, *firstLine, error) {
	path := c.Path
	if path == "" {
		self, err := selfExecutable()
		if err != nil {
			return nil, nil, err
		}
		path = self
	}
	cmd := exec.Command(path, c.Args...)
	if c.Path == "" {
		cmd.Args[0] = os.Args[0] // the usual name of this program, because path may be /proc/self/exe
	}
	cmd.Env = append(append(os.Environ(), c.Env...), lifelineEnv+"=1")
	cmd.SysProcAttr = childAttributes()
	cmd.WaitDelay = pipeTimeout
	p := &Process{cmd: cmd, stderr: &tail{next: c.Stderr}, done: make(chan struct{})}
	cmd.Stderr = p.stderr
	in, lifeline, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	r, out, err := os.Pipe()
	if err != nil {
		in.Close()
		lifeline.Close()
		return nil, nil, err
	}
	cmd.Stdin, cmd.Stdout, p.lifeline = in, out, lifeline
	return p, &firstLine{r: r, childEnds: []*os.File{in, out}, ended: make(chan struct{})}, nil
}

// startAndReap starts the child and waits for its end. It sends the error of the start, or nil, to
// started. It stays on one locked thread: Linux kills a child when the thread that started it ends, not
// only when the whole process ends. So this thread must exist as long as the child.
func (p *Process) startAndReap(host *Host, stdout *firstLine, started chan<- error) {
	onThread(func() {
		err := startIn(host, p)
		for _, f := range stdout.childEnds {
			f.Close()
		}
		if err != nil {
			stdout.r.Close()
			p.lifeline.Close()
			started <- err
			return
		}
		started <- nil
		err = p.cmd.Wait()
		if errors.Is(err, exec.ErrWaitDelay) {
			err = nil // a child of the child held the pipes; the child itself has ended
		}
		stdout.finish()
		p.lifeline.Close()
		p.err = err
		close(p.done)
	})
}

// URL returns the line that the child printed when it was ready.
func (p *Process) URL() string { return p.url }

// PID returns the child's process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the child has ended and was reaped.
func (p *Process) Done() <-chan struct{} { return p.done }

// Err returns nil while the child runs and after it exited with status 0. Otherwise it returns its
// exit status, an *exec.ExitError.
func (p *Process) Err() error {
	select {
	case <-p.done:
		return p.err
	default:
		return nil
	}
}

// LastWords returns the last lines of the child's standard error, joined to one line.
func (p *Process) LastWords() string { return p.stderr.String() }

// Kill ends the child with SIGKILL and waits until it has been reaped. The kernel then closes its
// sockets, so its peers get a FIN or RST unless the packets are dropped. Kill also works for a
// frozen child, and does nothing for a finished one.
func (p *Process) Kill() {
	// The only possible error means that the child has already finished.
	_ = p.cmd.Process.Kill()
	<-p.done
}

// Terminate sends SIGTERM to the child and does not wait: see Done. On Windows it has the same effect,
// but only on a child that has called ExitWithParent.
func (p *Process) Terminate() error {
	if err := terminate(p.cmd.Process, p.lifeline); err != nil {
		return fmt.Errorf("fault: terminate process %d: %w", p.PID(), err)
	}
	return nil
}

// Freeze stops the child with SIGSTOP. The kernel continues to acknowledge data for the child, so TCP
// keep-alive does not detect the fault. On Linux the child has stopped when Freeze returns. On Windows
// Freeze returns an *UnsupportedError.
func (p *Process) Freeze() error {
	if err := freeze(p.cmd.Process); err != nil {
		return fmt.Errorf("fault: freeze process %d: %w", p.PID(), err)
	}
	return nil
}

// Thaw makes a frozen child continue, with SIGCONT. On Windows it returns an *UnsupportedError.
func (p *Process) Thaw() error {
	if err := thaw(p.cmd.Process); err != nil {
		return fmt.Errorf("fault: thaw process %d: %w", p.PID(), err)
	}
	return nil
}

// Pause freezes the child for d. This simulates a long garbage collection, or the migration of a virtual
// machine. Pause returns when the child runs again or has ended. If you need the time at which the
// child stopped, call Freeze and Thaw instead. On Windows Pause returns an *UnsupportedError.
func (p *Process) Pause(d time.Duration) error {
	if err := p.Freeze(); err != nil {
		return err
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return p.Thaw()
	case <-p.done:
		return nil
	}
}

// exitText describes how the finished child ended.
func (p *Process) exitText() string {
	text := p.cmd.ProcessState.String()
	if last := p.LastWords(); last != "" {
		text += "; last lines of its standard error: " + last
	}
	return text
}

// firstLine reads the first line of a child's output and discards the rest, so that the child never
// blocks on a full pipe.
type firstLine struct {
	r         *os.File
	childEnds []*os.File    // the child's ends of the pipes; closed in this process after the start
	ended     chan struct{} // closed when read has returned
}

// read sends the first line to line, or an empty string if the output ends before a newline.
func (f *firstLine) read(line chan<- string) {
	defer close(f.ended)
	br := bufio.NewReaderSize(f.r, maxURLLine)
	text, err := br.ReadSlice('\n')
	if err != nil {
		line <- ""
	} else {
		line <- strings.TrimSpace(string(text))
	}
	_, _ = io.Copy(io.Discard, br) // ends at EOF or when finish closes r
}

// finish is called after the end of the child. It waits until read has returned, and closes the pipe. If
// a child of the child holds the pipe open, it waits only for pipeTimeout.
func (f *firstLine) finish() {
	_ = f.r.SetReadDeadline(time.Now().Add(pipeTimeout))
	<-f.ended
	f.r.Close()
}

// tail forwards all data to next, and keeps the last maxTail bytes.
type tail struct {
	next io.Writer // may be nil; used only by the goroutine that writes

	mu   sync.Mutex
	kept []byte // guarded by mu
}

// maxTail is how much of a child's standard error is kept, in bytes. It is enough for the lines that
// explain why the child ended.
const maxTail = 2048

// Write implements io.Writer and never fails, because an error would close the child's pipe. If
// next returns an error, tail stops forwarding.
func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	t.kept = append(t.kept, b...)
	if excess := len(t.kept) - maxTail; excess > 0 {
		t.kept = append(t.kept[:0], t.kept[excess:]...)
	}
	t.mu.Unlock()
	if t.next != nil {
		if _, err := t.next.Write(b); err != nil {
			t.next = nil
		}
	}
	return len(b), nil
}

// String returns the kept lines as one line.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.ReplaceAll(strings.TrimSpace(string(t.kept)), "\n", " | ")
}
