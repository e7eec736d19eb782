package messagecmd

import (
	"errors"
	"fmt"
	"strings"

	"vigil/internal/cli"
	"vigil/internal/protocol/jsapi"
	"vigil/publisher"
	"vigil/subscriber"
)

var errNoJetStream = errors.New("the server has no JetStream for this account, or cannot reach it; " +
	"enable it, for example with: vigil broker --jetstream --store_dir DIR")

var errNoAck = errors.New("no stream has answered some messages; check that a stream holds each subject, or add one with 'vigil stream add'")

// noStreamError returns the error for a subject that no stream holds.
func noStreamError(subj string) error {
	return fmt.Errorf("no stream holds the subject %s; add one: vigil stream add NAME --subjects %[1]q; for jobs, add --retention work", subj)
}

// JetStream's codes for a refused message.
const (
	codeServerFull  = 10023
	codeStoreFailed = 10077 // also for each limit of a stream
)

// notStoredError returns the error for a message that a stream has refused. It advises no deletion, because the stream
// may be a work queue, whose messages are all unfinished jobs.
func notStoredError(subj string, answer *publisher.JetStreamError) error {
	switch {
	case answer.ErrCode == codeStoreFailed && strings.HasPrefix(answer.Description, "maximum"):
		return fmt.Errorf("the stream for %s is full, or too small for this message: %w; raise its limit with 'nats stream edit', or, in a work queue, let workers finish jobs", subj, answer)
	case answer.ErrCode == jsapi.ErrAccountFull || answer.ErrCode == codeServerFull:
		return fmt.Errorf("the storage for streams is full: %w; raise the limit of the server or the account; 'vigil stream ls' shows what uses the space", answer)
	}
	return fmt.Errorf("the stream for %s has refused a message: %w", subj, answer)
}

// optionsToFlags replaces the Go options that errors of package subscriber name.
var optionsToFlags = strings.NewReplacer(
	"Replay(FromStream(name))", "--stream",
	"Replay(Durable(name)) or Replay(Workers(name))", "--durable",
	"Replay(Durable(name))", "--durable",
	" Durable or Workers ", " --durable ",
	"set it to 1, or use Workers", "if the order matters, set it to 1 with 'nats consumer edit'",
	`Replay(FromStream("`, "--stream ", `"))`, "",
	" FromStream ", " --stream ",
	"for Durable,", "for --durable,",
	" Durable ", " --durable ",
	" FromSequence", " --start-sequence",
	" FromTime", " --since",
)

// explainReplay returns the error of a subscription that reads a stream, with a remedy for the command line.
func explainReplay(err error) error {
	if err == nil {
		return nil
	}
	original := cli.Text(err)
	text := optionsToFlags.Replace(original)
	isMissing := errors.Is(err, subscriber.ErrNoStream)
	switch {
	case isMissing && strings.Contains(text, "has no JetStream"):
		return errNoJetStream
	case isMissing && !strings.Contains(text, "vigil stream add"): // the name of --stream is unknown
		return fmt.Errorf("%w; list the streams with 'vigil stream ls', or add one with 'vigil stream add'", err)
	case errors.Is(err, subscriber.ErrBadOption):
		return cli.Usagef("%s", text)
	case text != original:
		return errors.New(text)
	}
	return err
}
