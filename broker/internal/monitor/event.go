package monitor

import (
	"crypto/rand"
	"encoding/json"
	"time"
)

// Event returns the event that the broker publishes when a client has connected or disconnected, as
// JSON. The client has disconnected if c.Stop is set.
func (m *Monitor) Event(c *Conn) []byte {
	type client struct {
		Start   time.Time     `json:"start"`
		Host    string        `json:"host,omitempty"`
		ID      uint64        `json:"id"`
		Account string        `json:"acc"`
		User    string        `json:"user,omitempty"`
		Name    string        `json:"name,omitempty"`
		Lang    string        `json:"lang,omitempty"`
		Version string        `json:"ver,omitempty"`
		RTT     time.Duration `json:"rtt,omitempty"`
		Stop    *time.Time    `json:"stop,omitempty"`
		Kind    string        `json:"kind"`
		Type    string        `json:"client_type"`
	}
	event := struct {
		Type     string     `json:"type"`
		ID       string     `json:"id"`
		Time     time.Time  `json:"timestamp"`
		Server   serverInfo `json:"server"`
		Client   client     `json:"client"`
		Sent     *MsgBytes  `json:"sent,omitempty"`
		Received *MsgBytes  `json:"received,omitempty"`
		Reason   string     `json:"reason,omitempty"`
	}{
		Type: "io.nats.server.advisory.v1.client_connect", ID: rand.Text(), Time: now(), Server: m.describe(),
		Client: client{
			Start: c.Start, Host: c.IP, ID: c.CID, Account: c.Auth.Account, User: c.Auth.User, Name: c.Name,
			Lang: c.Lang, Version: c.Version, Stop: c.Stop, Kind: c.Kind, Type: c.Type,
		},
	}
	if c.Stop != nil {
		event.Type, event.Reason, event.Client.RTT = "io.nats.server.advisory.v1.client_disconnect", c.Reason, c.RoundTrip
		// In this event, Sent counts the messages from the client, and Received those to the
		// client.
		event.Sent, event.Received = &MsgBytes{c.InMsgs, c.InBytes}, &MsgBytes{c.OutMsgs, c.OutBytes}
	}
	text, _ := json.Marshal(event) // cannot fail with these types
	return text
}

// ServerEvent returns an event that only describes the server, such as SHUTDOWN.
func (m *Monitor) ServerEvent() []byte {
	text, _ := json.Marshal(m.describe()) // cannot fail with this type
	return text
}

// StatisticsEvent returns the event with the statistics of the server.
func (m *Monitor) StatisticsEvent() []byte { return m.Wrap(Wrapped{Stats: m.statsz()}) }

// AccountEvents returns an event with the statistics of each account that has clients, by its name.
func (m *Monitor) AccountEvents() map[string][]byte {
	events := make(map[string][]byte)
	for _, a := range m.accounts(false) {
		events[a.Account] = m.accountEvent(a)
	}
	return events
}

// AccountEvent is like AccountEvents, for one account. It returns nil if the account has no clients.
func (m *Monitor) AccountEvent(name string) []byte {
	for _, a := range m.accounts(false) {
		if a.Account == name {
			return m.accountEvent(a)
		}
	}
	return nil
}

func (m *Monitor) accountEvent(a *Account) []byte {
	text, _ := json.Marshal(struct { // cannot fail with these types
		Type   string     `json:"type"`
		ID     string     `json:"id"`
		Time   time.Time  `json:"timestamp"`
		Server serverInfo `json:"server"`
		*Account
	}{"io.nats.server.advisory.v1.account_connections", rand.Text(), now(), m.describe(), a})
	return text
}
