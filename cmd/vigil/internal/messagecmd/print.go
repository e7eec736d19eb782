package messagecmd

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"vigil/cmd/vigil/internal/output"
	"vigil/internal/cli"
	"vigil/subscriber"
)

// printer writes messages to standard output. vigil req uses only its method line.
type printer struct {
	// Fixed after construction.
	flags    *subFlags
	terminal bool // escape control characters

	mu sync.Mutex

	// Guarded by mu: showReports has a goroutine of its own.
	printed int // number of messages, including those in the buffer
	written int // number of messages that have left the buffer
	files   int // --dump writes 1.json, 2.json, ...: the latest number
	out     *bufio.Writer
	report  *report // nil without --report-subjects
}

// newPrinter returns a printer that counts the messages that reach out.
func newPrinter(f *subFlags, out io.Writer, terminal bool) *printer {
	p := &printer{flags: f, terminal: terminal}
	p.out = bufio.NewWriter(notifyingWriter{out: out, onWritten: func() { p.written = p.printed }})
	return p
}

// notifyingWriter calls onWritten after each successful write.
type notifyingWriter struct {
	out       io.Writer
	onWritten func()
}

func (w notifyingWriter) Write(data []byte) (int, error) {
	n, err := w.out.Write(data)
	if err == nil {
		w.onWritten()
	}
	return n, err
}

// print writes a message. It may stay in the buffer until the next flush, except with --durable, where its ack follows.
func (p *printer) print(ctx context.Context, m *subscriber.Msg) error {
	f := p.flags
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.translate != "" && p.report == nil && !f.subjectsOnly {
		var err error
		if m, err = f.translated(ctx, m); err != nil {
			return err
		}
	}
	if err := p.write(m); err != nil {
		return err
	}
	p.printed++
	if f.subscription.replay.isDurable() {
		if err := p.flushLocked(); err != nil {
			return err
		}
	}
	if p.printed == f.count {
		return errEnough
	}
	return nil
}

// countWritten returns the number of messages that have reached the output.
func (p *printer) countWritten() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.written
}

// flush writes the buffered output, so that a program that reads it gets the messages at once.
func (p *printer) flush() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.flushLocked()
}

func (p *printer) flushLocked() error {
	if err := p.out.Flush(); err != nil {
		return fmt.Errorf("write a message: %w", err)
	}
	p.written = p.printed // also the messages that needed no buffer
	return nil
}

// write writes a message in the format that the flags select. It does not check errors of p.out,
// because Flush returns them.
func (p *printer) write(m *subscriber.Msg) error {
	f := p.flags
	switch {
	case p.report != nil:
		p.report.add(m.Subject, len(m.Data))
	case f.dump != "":
		return p.dump(m)
	case f.JSON:
		p.line(string(output.Encode(output.MessageOf(m, time.Now()))))
	case f.subjectsOnly:
		p.line(m.Subject)
	case f.raw:
		p.line(string(m.Data))
	default:
		prefix := "[" + m.Subject + "] "
		if f.times {
			prefix = time.Now().Format(output.Clock) + " " + prefix
		}
		p.line(prefix + string(m.Data))
		if f.headers {
			p.printDetails(m)
		}
	}
	return nil
}

// printDetails prints the time of a stored message, and the reply subject, the status and the headers.
func (p *printer) printDetails(m *subscriber.Msg) {
	if at := m.StoredAt(); !at.IsZero() {
		p.line("    stored at: " + at.Format(time.DateOnly+" "+output.Clock))
	}
	if m.Reply != "" {
		p.line("    reply to: " + m.Reply)
	}
	if m.Status != 0 {
		p.line("    status: " + strconv.Itoa(m.Status))
	}
	for _, key := range slices.Sorted(maps.Keys(m.Header)) {
		for _, value := range m.Header[key] {
			p.line("    " + key + ": " + value)
		}
	}
}

// line writes a line. On a terminal, control characters are escaped.
func (p *printer) line(text string) {
	if p.terminal {
		text = cli.Visible(text)
	}
	p.out.WriteString(text)
	p.out.WriteByte('\n')
}

// dumped is the JSON form in which the nats tool dumps messages.
type dumped struct {
	Subject, Reply string
	Header         subscriber.Header
	Data           []byte
}

// dump writes a message to the next free file in the directory of --dump. For --dump -, it writes the
// message to standard output, with a zero byte at the end.
func (p *printer) dump(m *subscriber.Msg) error {
	text, err := json.Marshal(dumped{m.Subject, m.Reply, m.Header, m.Data})
	if err != nil {
		return fmt.Errorf("write a message: %w", err)
	}
	if p.flags.dump == "-" {
		p.out.Write(append(text, 0))
		return nil
	}
	for {
		p.files++
		file, err := os.OpenFile(filepath.Join(p.flags.dump, strconv.Itoa(p.files)+".json"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(err, fs.ErrExist) {
			continue // the file is from an earlier dump
		}
		if err == nil {
			_, err = file.Write(text)
			err = errors.Join(err, file.Close())
		}
		if err != nil {
			return fmt.Errorf("write a message: %w", err)
		}
		return nil
	}
}

// translated returns m with the output of the --translate command as its payload. If the command
// fails, it prints the error and returns m. It returns an error only if the end of ctx has stopped the command.
func (f *subFlags) translated(ctx context.Context, m *subscriber.Msg) (*subscriber.Msg, error) {
	var errOutput bytes.Buffer
	stderr := io.Writer(os.Stderr)
	if f.JSON { // our standard error has only JSON, so the command's text is printed as a note
		stderr = &errOutput
	}
	data, err := runCommand(ctx, f.translate, m, stderr)
	if errOutput.Len() > 0 {
		f.PrintNote(time.Now(), "--translate: "+strings.TrimSpace(errOutput.String()))
	}
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		f.PrintNote(time.Now(), fmt.Sprintf("--translate: printing a message on %s unchanged: %v", m.Subject, err))
		return m, nil
	}
	changed := *m
	changed.Data = data
	return &changed, nil
}
