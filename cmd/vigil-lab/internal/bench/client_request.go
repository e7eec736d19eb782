package bench

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"strconv"
	"sync"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/cmd/vigil-lab/internal/bench/worker"
)

// measureClientRequest runs a measured round of a client that sends requests. This process answers them.
func measureClientRequest(ctx context.Context, t *target, timing timing) (sample, error) {
	defer moreProcs()()
	service, err := load.Dial(ctx, t.dialect, t.broker, true)
	if err != nil {
		return noSample(), err
	}
	defer service.Close()
	stop := context.AfterFunc(ctx, func() { _ = service.Close() })
	defer stop()
	if err := service.Subscribe(t.dialect, t.dialect.AppendSubscribe(nil, worker.ServiceSubject, "", 1)); err != nil {
		return noSample(), err
	}
	failed := make(chan error, 1)
	var answering sync.WaitGroup
	// This goroutine ends with the connection.
	answering.Go(func() { failed <- answerClient(service) })
	defer answering.Wait()
	defer service.Close()
	c, err := worker.Dial(ctx, t.addr, load.SetupTimeout)
	if err != nil {
		return noSample(), err
	}
	defer c.Close()
	s, err := t.clientWindow(ctx, c, timing, failed)
	if err != nil {
		return s, err
	}
	_, err = c.Ask(worker.Stop)
	return s, err
}

// answerClient answers each request with the request's payload. If several requests arrive together, it sends their
// answers with one write.
func answerClient(c *load.Conn) error {
	in := bufio.NewReaderSize(io.MultiReader(bytes.NewReader(buffered(c)), c.Conn), load.ReadSize)
	var out []byte
	payload := make([]byte, worker.RequestSize+len("\r\n"))
	for {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return load.NoEOF(err)
		}
		// A request is: MSG subject sid reply size
		if fields := bytes.Fields(line); len(fields) == 5 && string(fields[0]) == "MSG" && string(fields[4]) == strconv.Itoa(worker.RequestSize) {
			out = append(append(append(out, "PUB "...), fields[3]...), ' ')
			out = append(append(out, fields[4]...), "\r\n"...)
			if _, err := io.ReadFull(in, payload); err != nil {
				return load.NoEOF(err)
			}
			out = append(out, payload...)
		} else if answer, err := (load.NATS{}).Control(line); err != nil {
			return fmt.Errorf("a request: %w", err)
		} else {
			out = append(out, answer...)
		}
		if in.Buffered() == 0 && len(out) > 0 {
			if _, err := c.Write(out); err != nil {
				return fmt.Errorf("answer: %w", err)
			}
			out = out[:0]
		}
	}
}

// buffered returns a copy of the bytes that c.Lines has buffered.
func buffered(c *load.Conn) []byte {
	b, _ := c.Lines.Peek(c.Lines.Buffered()) // never fails: the bytes are buffered
	return bytes.Clone(b)
}
