package bench

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/lab/fault"
)

// Constants of the scenarios with streams.
const (
	storedStream  = "BENCH"
	storedSubject = worker.StoreSubject
	storedInbox   = "bench.inbox.1"
	storedSize    = 128 // bytes
	// The consumer requests messages as nats.go does: first 500, and 250 more whenever 250 have arrived.
	pullBatch, pullAgainAfter = 500, 250
)

// streamClient first publishes messages to a stream, and may then read them. It checks that the sequence numbers in the
// acknowledgements, and later those of the delivered messages, are consecutive.
type streamClient struct {
	c *load.Conn
	// reader reads the data from the broker.
	reader *bufio.Reader
	// counted is the number of acknowledged messages. replay sets it to 0, and then counts the delivered messages.
	counted atomic.Int64
}

// newStreamClient connects to a broker and creates a stream. The caller must close the connection.
func newStreamClient(ctx context.Context, t *target) (*streamClient, error) {
	c, err := load.Dial(ctx, t.dialect, cmp.Or(t.broker, t.addr), true)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	s := &streamClient{c: c, reader: bufio.NewReaderSize(c.Lines, load.ReadSize)}
	if err = c.Subscribe(t.dialect, t.dialect.AppendSubscribe(nil, storedInbox, "", 1)); err == nil {
		err = c.WithDeadline(load.SetupTimeout, func() error {
			_, err := s.api("STREAM.CREATE."+storedStream, fmt.Sprintf(`{"name":%q,"subjects":[%q],"storage":"file"}`, storedStream, storedSubject))
			return err
		})
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return s, nil
}

// api sends a request to the JetStream API. It returns an error if the response contains one. The response is valid
// until the next call.
func (s *streamClient) api(verb, payload string) (answer []byte, err error) {
	if err := s.c.WriteString(fmt.Sprintf("PUB $JS.API.%s %s %d\r\n%s\r\n", verb, storedInbox, len(payload), payload)); err != nil {
		return nil, err
	}
	_, answer, err = s.next()
	if err == nil && bytes.Contains(answer, []byte(`"error"`)) {
		err = fmt.Errorf("%s: %s", verb, answer)
	}
	return answer, err
}

// next returns the next message: the stream sequence from its reply subject, or 0 if it has none, and the payload. The
// payload is valid until the next call.
func (s *streamClient) next() (sequence int64, payload []byte, err error) {
	for {
		line, err := s.reader.ReadSlice('\n')
		if err != nil {
			return 0, nil, load.NoEOF(err)
		}
		if !bytes.HasPrefix(line, []byte("MSG ")) {
			answer, err := load.NATS{}.Control(line)
			if err == nil && answer != "" {
				err = s.c.WriteString(answer)
			}
			if err != nil {
				return 0, nil, err
			}
			continue
		}
		line = bytes.TrimRight(line, "\r\n")
		last := bytes.LastIndexByte(line, ' ') // the payload's size follows
		size, err := strconv.Atoi(string(line[last+1:]))
		if err != nil {
			return 0, nil, fmt.Errorf("the broker sent %q: %w", load.Clip(line), err)
		}
		sequence = sequenceIn(line[:last])
		if payload, err = s.reader.Peek(size + len("\r\n")); err != nil {
			return 0, nil, load.NoEOF(err)
		}
		_, err = s.reader.Discard(len(payload))
		return sequence, payload[:size], err
	}
}

// sequenceIn returns the stream sequence from the reply subject at the end of a MSG line, or 0 if it has none. It is
// the sixth token of $JS.ACK.<stream>.<consumer>.<deliveries>.<sequence>.…
func sequenceIn(line []byte) (n int64) {
	_, rest, ok := bytes.Cut(line, []byte(" $JS.ACK."))
	for range 3 { // skip the stream, the consumer and the deliveries
		if ok {
			_, rest, ok = bytes.Cut(rest, []byte("."))
		}
	}
	if !ok {
		return 0
	}
	return leadingNumber(rest)
}

// leadingNumber returns the number with which b begins, or 0.
func leadingNumber(b []byte) (n int64) {
	for _, digit := range b {
		if digit < '0' || digit > '9' {
			break
		}
		n = 10*n + int64(digit-'0')
	}
	return n
}

// countNext counts a message. It returns an error if the message does not have the next sequence.
func (s *streamClient) countNext(sequence int64) error {
	if want := s.counted.Load() + 1; sequence != want {
		return fmt.Errorf("sequence %d, want %d", sequence, want)
	}
	s.counted.Add(1)
	return nil
}

// publish publishes messages until stopped returns true, with up to inFlight unacknowledged ones. Then it waits for the
// missing acknowledgements.
//
// It first handles all acknowledgements that have arrived, and then replaces the acknowledged messages with one write.
func (s *streamClient) publish(inFlight int, stopped func() bool) error {
	one := fmt.Appendf(nil, "PUB %s %s %d\r\n%s\r\n", storedSubject, storedInbox, storedSize, worker.Payload(storedSize))
	all := bytes.Repeat(one, inFlight)
	sent, allowed := int64(0), inFlight // allowed is how many messages may be written now
	for {
		if allowed == inFlight || allowed > 0 && s.reader.Buffered() == 0 {
			if stopped() {
				allowed = 0
			}
			if _, err := s.c.Write(all[:allowed*len(one)]); err != nil {
				return err
			}
			sent, allowed = sent+int64(allowed), 0
		}
		if s.counted.Load() == sent {
			return nil
		}
		_, answer, err := s.next()
		if err != nil {
			return err
		}
		_, number, found := bytes.Cut(answer, []byte(`"seq":`))
		if !found || bytes.Contains(answer, []byte(`"error"`)) {
			return fmt.Errorf("publish: the broker answered %s", load.Clip(answer))
		}
		if err := s.countNext(leadingNumber(bytes.TrimLeft(number, " "))); err != nil {
			return err
		}
		allowed++
	}
}

// replay reads the given number of messages from the stream, with the same requests as nats.go's ordered consumer.
func (s *streamClient) replay(messages int64) error {
	const consumer = "CONSUMER.CREATE." + storedStream + ".replay"
	if _, err := s.api(consumer, fmt.Sprintf(
		`{"stream_name":%q,"config":{"name":"replay","ack_policy":"none","mem_storage":true,"num_replicas":1,"inactive_threshold":300000000000}}`, storedStream)); err != nil {
		return err
	}
	s.counted.Store(0)
	pull := func(batch int) error {
		request := fmt.Sprintf(`{"batch":%d,"expires":30000000000,"idle_heartbeat":5000000000}`, batch)
		return s.c.WriteString(fmt.Sprintf("PUB $JS.API.CONSUMER.MSG.NEXT.%s.replay %s %d\r\n%s\r\n", storedStream, storedInbox, len(request), request))
	}
	if err := pull(pullBatch); err != nil {
		return err
	}
	for s.counted.Load() < messages {
		sequence, payload, err := s.next()
		if err != nil {
			return err
		}
		if len(payload) != storedSize {
			return fmt.Errorf("message %d has %d bytes, want %d", sequence, len(payload), storedSize)
		}
		if err := s.countNext(sequence); err != nil {
			return err
		}
		if s.counted.Load()%pullAgainAfter == 0 {
			if err := pull(pullAgainAfter); err != nil {
				return err
			}
		}
	}
	return nil
}

// measureStoring returns a function for Scenario.measure: a client stores messages in a stream, with up to inFlight
// unacknowledged ones.
func measureStoring(inFlight int) func(context.Context, *target, timing) (sample, error) {
	return func(ctx context.Context, t *target, timing timing) (sample, error) {
		defer moreProcs()()
		result := noSample()
		s, err := newStreamClient(ctx, t)
		if err != nil {
			return result, err
		}
		var stopped atomic.Bool
		var publishing sync.WaitGroup
		failed := make(chan error, 1)
		// This goroutine ends after stopped is set, or with the connection. The function waits for it.
		publishing.Go(func() { failed <- s.publish(inFlight, stopped.Load) })
		defer publishing.Wait()
		defer s.c.Close()
		err = fault.Wait(ctx, timing.warm)
		watch := startWatch(t.meter, s.counted.Load)
		if err == nil {
			err = watch.awaitWindow(timing, waitIn(ctx))
		}
		watch.stop(&result)
		stopped.Store(true)
		return result, errors.Join(err, s.c.SetReadDeadline(time.Now().Add(load.SetupTimeout)), <-failed)
	}
}

// measureReplay stores messages in a stream, and then measures a client that reads them.
func measureReplay(ctx context.Context, t *target, timing timing) (sample, error) {
	defer moreProcs()()
	result := noSample()
	s, err := newStreamClient(ctx, t)
	if err != nil {
		return result, err
	}
	defer s.c.Close()
	messages := int64(timing.messages)
	if err := s.publish(maxInFlight, func() bool { return s.counted.Load() >= messages }); err != nil {
		return result, err
	}
	messages = s.counted.Load()
	watch := startWatch(t.meter, func() int64 { return 0 }) // replay counts from 0 again
	if err := s.replay(messages); err != nil {
		return result, fmt.Errorf("replay: %w", err)
	}
	watch.count = s.counted.Load
	watch.stop(&result)
	return result, nil
}

// maxInFlight is the number of unacknowledged messages of a client that publishes as fast as it can. It is the default
// of nats.go.
const maxInFlight = 4000
