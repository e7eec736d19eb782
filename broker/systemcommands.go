package broker

import (
	"encoding/json"
	"errors"
	"net/http"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/broker/internal/monitor"
	"vigil/internal/wire"
)

// kick closes a client's connection.
func kick(c *client) error {
	c.closeAfterOutput(closing.Kicked)
	return nil
}

// sendLameDuckInfo sends an INFO with lame duck mode. The client then moves to another server, if it
// knows one.
func sendLameDuckInfo(c *client) error {
	if !c.acceptsInfo.Load() {
		return errors.New("the client does not expect another INFO")
	}
	info := c.broker.infoFor(c)
	info.LameDuck = true
	c.sendNow(wire.AppendInfo(mem.Get(mem.MinBuffer), info))
	return nil
}

// reload calls Config.OnReload, and returns one answer.
func (c *client) reload(*wire.Op) [][]byte {
	b := c.broker
	var answer []byte
	c.RunBlocking(func() {
		if err := b.onReload(); err != nil {
			answer = b.monitor.Refusal(http.StatusInternalServerError, err)
		} else {
			answer = b.successAnswer()
		}
	})
	return [][]byte{answer}
}

// successAnswer returns the answer to a command that has succeeded. It only describes the server.
func (b *Broker) successAnswer() []byte { return b.monitor.Wrap(monitor.Wrapped{}) }

// actOnClient calls act with the client that the payload names, and returns the answer.
func (b *Broker) actOnClient(act func(*client) error, payload []byte) []byte {
	var to struct {
		CID uint64 `json:"cid"`
	}
	if err := json.Unmarshal(payload, &to); err != nil {
		return b.monitor.Refusal(http.StatusBadRequest, err)
	}
	b.mu.Lock()
	c := b.clients[to.CID]
	b.mu.Unlock()
	if c == nil {
		return b.monitor.Refusal(http.StatusInternalServerError, errors.New("no such client or leafnode id")) // as in nats-server
	}
	if err := act(c); err != nil {
		return b.monitor.Refusal(http.StatusInternalServerError, err)
	}
	return b.successAnswer()
}
