package streamcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/internal/jsapi"
	"vigil/internal/programs/cli"
	"vigil/publisher"
)

// server makes the requests to JetStream.
type server struct {
	pub     *publisher.Publisher
	timeout time.Duration // of each request
}

// errNoLeader is the error for an answer of a replica that is cut off. Its numbers may be old.
var errNoLeader = errors.New("the stream has no leader; check that most of its servers run, and try again")

// request sends a request once, and returns the response.
func request[Response streamInfo | page | struct{}](ctx context.Context, s server, subject, body string) (r Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	reply, err := s.pub.Request(ctx, subject, []byte(body))
	switch {
	case errors.Is(err, publisher.ErrNoResponders):
		return r, jsapi.ErrNoJetStream
	case err != nil:
		return r, s.explainTimeout(err)
	case jsapi.IsLeaderless(reply.Data):
		return r, errNoLeader
	}
	err = jsapi.Decode(reply.Data, &r)
	return r, jsapi.WithRemedy(err)
}

// explainTimeout replaces the error of a deadline. It returns other errors unchanged.
func (s server) explainTimeout(err error) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	cause := "JetStream has not answered"
	if last, ok := errors.AsType[*jsapi.Error](err); ok {
		cause = last.Error()
	}
	err = fmt.Errorf("no result within %v (--timeout): %s; check that all servers run, and try again", s.timeout, cause)
	return &cli.StatusError{Status: cli.Timeout, Err: err}
}

// explainNoStream replaces the error for a stream that does not exist. It returns other errors unchanged.
func explainNoStream(err error, name string) error {
	if jsapi.Is(err, jsapi.ErrNoStream) {
		return fmt.Errorf("there is no stream %q; 'vigil stream ls' lists the streams, and 'vigil stream add' creates one", name)
	}
	return err
}

func (s server) ensure(ctx context.Context, cfg publisher.StreamConfig) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	_, err := s.pub.EnsureStream(ctx, cfg)
	if errors.Is(err, publisher.ErrStreamDiffers) {
		return fmt.Errorf("%w; it is unchanged: choose another name, or use 'nats stream edit' or 'vigil stream rm'", err)
	}
	return s.explainTimeout(err)
}

func (s server) info(ctx context.Context, name string) (streamInfo, error) {
	info, err := request[streamInfo](ctx, s, jsapi.StreamInfoOf(name), "")
	return info, explainNoStream(err, name)
}

func (s server) remove(ctx context.Context, name string) error {
	_, err := request[struct{}](ctx, s, jsapi.DeleteStream(name), "")
	return explainNoStream(err, name)
}

// list reads all pages of a list of streams or consumers.
func (s server) list(ctx context.Context, subject string) (*listing, error) {
	all := new(listing)
	for hasMore := true; hasMore; {
		p, err := request[page](ctx, s, subject, fmt.Sprintf(`{"offset":%d}`, all.offset))
		if err != nil {
			return nil, err
		}
		hasMore = all.add(p)
	}
	return all, nil
}
