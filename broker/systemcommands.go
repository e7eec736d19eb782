package broker

import (
	"encoding/json"
	"errors"
	"net/http"

	"vigil/broker/internal/monitor"
	"vigil/internal/wire"
)

// systemCommands are the requests with which the system account acts on one client. Their subjects
// end with the command: $SYS.REQ.SERVER.<server ID>.KICK. The payload names the client: {"cid": 7}.
var systemCommands = map[string]func(*client) error{
	"KICK": func(c *client) error {
		c.closeAfterOutput(kicked)
		return nil
	},
	// LDM sends an INFO with lame duck mode. The client then moves to another server, if it knows one.
	"LDM": func(c *client) error {
		if !c.acceptsInfo.Load() {
			return errors.New("the client does not expect another INFO")
		}
		info := c.broker.infoFor(c)
		info.LameDuck = true
		c.sendNow(wire.AppendInfo(getBuffer(minBuffer), info))
		return nil
	},
}

// reloadCommand is the request for a reload of the configuration.
const reloadCommand = "RELOAD"

// reload calls Config.OnReload, and returns the answer.
func (p *publisher) reload() (answer []byte) {
	b := p.client.broker
	p.client.runBlocking(func() {
		if err := b.onReload(); err != nil {
			answer = b.monitor.Refusal(http.StatusInternalServerError, err)
		} else {
			answer = b.successAnswer()
		}
	})
	return answer
}

// successAnswer returns the answer to a command that has succeeded. It only describes the server.
func (b *Broker) successAnswer() []byte { return b.monitor.Wrap(monitor.Wrapped{}) }

// command carries out one of systemCommands, and returns the answer.
func (b *Broker) command(name string, payload []byte) []byte {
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
	if err := systemCommands[name](c); err != nil {
		return b.monitor.Refusal(http.StatusInternalServerError, err)
	}
	return b.successAnswer()
}
