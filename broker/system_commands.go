package broker

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"vigil/broker/internal/monitor"
	"vigil/internal/protocol/wire"
)

// reload calls Config.OnReload, and returns one answer.
func (s *system) reload(c *client, _ *wire.Op) [][]byte {
	var answer []byte
	c.RunBlocking(func() {
		if err := s.onReload(); err != nil {
			answer = s.monitor.Refusal(http.StatusInternalServerError, err)
		} else {
			answer = s.successAnswer()
		}
	})
	return [][]byte{answer}
}

// successAnswer returns the answer to a command that has succeeded. It only describes the server.
func (s *system) successAnswer() []byte { return s.monitor.Wrap(monitor.Wrapped{}) }

// actOnClient calls act with the client that the payload names, and returns the answer.
func (s *system) actOnClient(act func(*client) error, payload []byte) []byte {
	var to struct {
		CID uint64 `json:"cid"`
	}
	if err := json.Unmarshal(payload, &to); err != nil {
		return s.monitor.Refusal(http.StatusBadRequest, err)
	}
	c := s.clients.find(to.CID)
	if c == nil {
		return s.monitor.Refusal(http.StatusInternalServerError, errors.New("no such client or leafnode id")) // as in nats-server
	}
	if err := act(c); err != nil {
		return s.monitor.Refusal(http.StatusInternalServerError, err)
	}
	return s.successAnswer()
}

// isForRegistrar reports whether there is a registrar that handles messages to the subject.
func (s *system) isForRegistrar(subject string) bool {
	r, ok := s.settings.cfg().Login.(Registrar)
	return ok && strings.Contains(subject, registrarMark) && r.Registers(subject)
}

// registrarMark is a part of every subject for a [Registrar].
const registrarMark = ".CLAIMS."

// register passes a message to the registrar, and returns the answers.
func (s *system) register(c *client, op *wire.Op) (answers [][]byte) {
	r, ok := s.settings.cfg().Login.(Registrar)
	if !ok {
		return nil // a reload has just removed it
	}
	subject, payload := string(op.Subject), append([]byte(nil), op.Payload()...)
	c.RunBlocking(func() {
		answer, changed := r.Register(subject, payload)
		if changed {
			s.accountsChanged(answer.Accounts)
		}
		answers = answer.Plain
		if answers == nil {
			answers = [][]byte{s.monitor.Wrap(monitor.Wrapped{Data: answer.Data, Error: answer.Error})}
		}
	})
	return answers
}
