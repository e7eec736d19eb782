package doctorcmd

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"vigil/internal/cli"
	"vigil/internal/doctor"
	"vigil/internal/overdue"
	"vigil/publisher"
)

// nextAnswerTimeout is the minimum time that ask waits for the answer of another server. On a slow
// network, ask waits longer: three times as long as the latest answer took. With waitLonger, it waits a
// third of --timeout.
const nextAnswerTimeout = 250 * time.Millisecond

// ask sends a request and returns all answers. It implements doctor.Ask. Requests with PING in their
// subject go to all servers of a cluster. Their number is unknown, so ask stops when no other answer
// begins to arrive in time.
func (src *sources) ask(ctx context.Context, m doctor.Message) (answers [][]byte, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := time.Now()
	wait := nextAnswerTimeout
	if src.waitLonger {
		wait = max(wait, src.flags.timeout/3)
	}
	stopTimer := func() {} // the timer that ends the loop starts with the first answer
	defer func() { stopTimer() }()
	request := &publisher.Msg{Subject: m.Subject, Data: []byte(m.Data)}
	if m.WantsGzip {
		request.Header = publisher.Header{"Accept-Encoding": {"gzip"}}
	}
	for reply, err := range src.pub.Replies(ctx, request) {
		if err == nil {
			reply.Data, err = decompress(reply.Header, reply.Data)
		}
		refusal, isForbidden := errors.AsType[*publisher.PermissionError](err)
		switch {
		case err == nil:
		case errors.Is(err, publisher.ErrNoHeaders) && m.WantsGzip:
			m.WantsGzip = false
			return src.ask(ctx, m)
		case len(answers) > 0, errors.Is(err, publisher.ErrNoResponders):
			return answers, nil
		case context.Cause(ctx) == errSeriesTooLong:
			return nil, errSeriesTooLong
		case errors.Is(err, context.DeadlineExceeded), context.Cause(ctx) == context.DeadlineExceeded:
			return nil, fmt.Errorf("no answer within %v", src.flags.timeout)
		case isForbidden && refusal.Subscription:
			return nil, &doctor.ForbiddenError{Text: refusal.Error()}
		case isForbidden:
			return nil, &doctor.ForbiddenError{Text: cli.Text(err), Subject: m.Subject}
		default:
			return nil, errors.New(cli.Text(err))
		}
		if !m.Accepts(reply.Data, src.pub.Status().ServerName) {
			continue
		}
		answers = append(answers, reply.Data)
		if m.ServerID != "" || !strings.Contains(m.Subject, ".PING.") {
			break // only one server answers
		}
		stopTimer()
		stopTimer = overdue.AfterFunc(src.pub, max(wait, 3*time.Since(start)), cancel)
	}
	return answers, nil
}

// decompress returns the data of a server's answer: at most 64 MiB, the limit without compression.
func decompress(header publisher.Header, data []byte) ([]byte, error) {
	if header.Get("Content-Encoding") != "gzip" {
		return data, nil
	}
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, 64<<20))
}
