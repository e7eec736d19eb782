package bench

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/internal/lab/fault"
)

const (
	roomMembers = 50
	roomSubject = "bench.room"
	// A payload has the sender's number and its count of messages, in 8 bytes each.
	roomPayload = 16
)

// measureRoom runs a measured round in which each member gets all messages, and has one of its own in flight.
func measureRoom(ctx context.Context, t *target, timing timing) (sample, error) {
	s := noSample()
	ctx, fail := context.WithCancelCause(ctx)
	var members sync.WaitGroup
	defer members.Wait()
	defer fail(nil)
	var conns [roomMembers]*load.Conn
	for i := range conns {
		c, err := load.Dial(ctx, t.dialect, t.addr, true)
		if err != nil {
			return s, err
		}
		context.AfterFunc(ctx, func() { _ = c.Close() })
		if err := c.Subscribe(t.dialect, t.dialect.AppendSubscribe(nil, roomSubject, "", 1)); err != nil {
			return s, err
		}
		conns[i] = c
	}
	var delivered atomic.Int64
	for id, c := range conns {
		// Owned by this call. Ends with its connection.
		members.Go(func() { fail(chat(c, t.dialect, uint64(id), &delivered, timing.stall)) })
	}
	_ = fault.Wait(ctx, timing.warm)
	watch := startWatch(t.meter, delivered.Load)
	_ = fault.Wait(ctx, timing.window)
	watch.stop(&s)
	return s, context.Cause(ctx)
}

// chat is one member. It checks that each sender's messages arrive once and in order, and returns only with an error.
func chat(c *load.Conn, d load.Dialect, id uint64, delivered *atomic.Int64, stall time.Duration) error {
	m := load.Message{Subject: roomSubject, SID: 1, Payload: make([]byte, roomPayload)}
	head, _, _ := bytes.Cut(d.AppendDelivery(nil, m), m.Payload)
	in := bufio.NewReaderSize(c.Lines, 64<<10)
	var next [roomMembers]uint64
	var op []byte
	send := func() error {
		binary.BigEndian.PutUint64(m.Payload, id)
		binary.BigEndian.PutUint64(m.Payload[8:], next[id])
		op = d.AppendPublish(op[:0], m)
		_, err := c.Write(op)
		return errors.Join(err, c.SetDeadline(time.Now().Add(stall)))
	}
	err := send()
	for err == nil {
		var body []byte
		if body, err = readDelivery(c, d, in, head); err != nil {
			break
		}
		sender := binary.BigEndian.Uint64(body)
		if sender >= roomMembers || binary.BigEndian.Uint64(body[8:]) != next[sender] {
			return fmt.Errorf("a message is lost, repeated or changed: %x", body)
		}
		next[sender]++
		delivered.Add(1)
		if sender == id {
			err = send()
		}
	}
	return load.NoEOF(err)
}

// readDelivery returns the payload of the next delivery, which begins with head. It answers the operations before that.
func readDelivery(c *load.Conn, d load.Dialect, in *bufio.Reader, head []byte) ([]byte, error) {
	for {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return nil, err
		}
		if bytes.Equal(line, head) {
			body, err := in.Peek(roomPayload + len("\r\n"))
			_, _ = in.Discard(len(body)) // body stays valid until the next read
			return body, err
		}
		answer, err := d.Control(line)
		if err == nil {
			err = c.WriteString(answer)
		}
		if err != nil {
			return nil, err
		}
	}
}
