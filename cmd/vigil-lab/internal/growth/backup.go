package growth

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
)

// backup is the backup of a stream, in memory.
type backup struct {
	// head is the answer to the request for the backup, and the request for the restore.
	head struct {
		Config json.RawMessage `json:"config"`
		State  json.RawMessage `json:"state"`
	}
	chunks [][]byte
}

func (b *backup) take(s *session) error {
	sub, err := s.nc.SubscribeSync(s.nc.NewInbox())
	if err != nil {
		return err
	}
	defer sub.Unsubscribe()
	if err := s.ask("$JS.API.STREAM.SNAPSHOT."+streamName, fmt.Appendf(nil, `{"deliver_subject":%q}`, sub.Subject), &b.head); err != nil {
		return err
	}
	for b.chunks = nil; ; {
		m, err := sub.NextMsg(startTimeout)
		switch {
		case err != nil:
			return err
		case m.Header.Get("Description") != "":
			return fmt.Errorf("status %s %s", m.Header.Get("Status"), m.Header.Get("Description"))
		case len(m.Data) == 0:
			return nil
		}
		b.chunks = append(b.chunks, m.Data)
		_ = m.Respond(nil) // the last chunk needs no answer
	}
}

func (b *backup) restore(s *session) error {
	request, err := json.Marshal(b.head)
	if err != nil {
		return err
	}
	var answer struct {
		Subject string `json:"deliver_subject"`
	}
	if err := s.ask("$JS.API.STREAM.RESTORE."+streamName, request, &answer); err != nil {
		return err
	}
	for _, chunk := range append(b.chunks, nil) { // an empty chunk ends the archive
		if err := s.ask(answer.Subject, chunk, nil); err != nil {
			return err
		}
	}
	return nil
}

// ask sends a request, and decodes the answer unless answer is nil. It does not decode a long answer to find an error:
// that would keep this process busy, and delay the measured publisher.
func (s *session) ask(subject string, request []byte, answer any) error {
	ctx, cancel := context.WithTimeout(s.ctx, 5*startTimeout)
	defer cancel()
	m, err := s.nc.RequestWithContext(ctx, subject, request)
	switch {
	case err != nil:
		return err
	case bytes.Contains(m.Data[:min(len(m.Data), 200)], []byte(`"error"`)):
		return fmt.Errorf("%s", m.Data)
	case answer == nil:
		return nil
	}
	return json.Unmarshal(m.Data, answer)
}
