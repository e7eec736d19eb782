package monitor

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// The names of requests that can only be sent as messages. The other requests have the names of
// HTTP paths: for example, VARZ is the same as /varz.
const (
	UserInfoRequest = "USER"   // user and permissions of the requesting client
	StatszRequest   = "STATSZ" // statistics of the server
	StatzRequest    = "STATZ"  // statistics of the client's account
	IDRequest       = "IDZ"    // name, host and ID of the server
	InfoRequest     = "INFO"   // details of one account

	AccountSubsRequest    = "ACCOUNT.SUBSZ" // subscriptions of one account
	AccountStreamsRequest = "ACCOUNT.JSZ"   // streams of one account

	RaftRequest    = "RAFTZ"    // Raft groups; there are none
	ExpvarRequest  = "EXPVARZ"  // memory statistics of the Go runtime
	ProfileRequest = "PROFILEZ" // a profile of the Go runtime; not supported
)

// Requester is the client that has sent a request as a message.
type Requester struct {
	// Account is the only account about which the client may get data. "" means all accounts.
	Account string
	// Info returns the client's user and permissions, for UserInfoRequest.
	Info func() *UserInfo
}

// software identifies this broker in its answers, which otherwise look like nats-server's.
const software = "Vigil"

// serverInfo describes the server. It is a part of each answer and event.
type serverInfo struct {
	Name      string    `json:"name"`
	Host      string    `json:"host"`
	ID        string    `json:"id"`
	Domain    string    `json:"domain,omitempty"`
	Version   string    `json:"ver"`
	JetStream bool      `json:"jetstream"`
	Flags     uint64    `json:"flags"`
	Seq       uint64    `json:"seq"`
	Time      time.Time `json:"time"`
	Software  string    `json:"software"` // not in nats-server's answers
}

// Reply returns the answer to a request that was sent as a message, as JSON. name is the name of
// the request, such as VARZ. payload has its options as JSON, or is empty. Reply returns nil if the
// broker must not answer: the request is for other servers, or there is nothing to report.
func (m *Monitor) Reply(name, payload string, from Requester) []byte {
	var o options
	q, err := queryOf(payload, &o)
	if err != nil {
		return m.Refusal(http.StatusBadRequest, err)
	}
	if name != UserInfoRequest && name != IDRequest && !o.selects(&m.server) {
		return nil
	}
	if from.Account != "" {
		q.Set("acc", from.Account)
	}
	var answer Wrapped
	data, err := m.data(name, q, &o, from)
	switch {
	case err != nil:
		return m.Refusal(http.StatusInternalServerError, err)
	case data == nil:
		return nil
	case name == IDRequest:
		text, _ := json.Marshal(data)
		return text
	case name == StatszRequest:
		answer.Stats = data
	default:
		answer.Data = data
	}
	return m.Wrap(answer)
}

// Refusal returns the answer to a request that failed, as JSON.
func (m *Monitor) Refusal(code int, err error) []byte {
	return m.Wrap(Wrapped{Error: struct {
		Code        int    `json:"code"`
		Description string `json:"description,omitempty"`
	}{code, err.Error()}})
}

// Wrapped is an answer without the description of the server. At most one field is set.
type Wrapped struct {
	Stats any `json:"statsz,omitempty"`
	Data  any `json:"data,omitempty"`
	Error any `json:"error,omitempty"`
}

// Wrap returns an answer as JSON, together with a description of the server. It returns a refusal
// if the answer is too long.
func (m *Monitor) Wrap(w Wrapped) []byte {
	text, err := encode(struct {
		Server serverInfo `json:"server"`
		Wrapped
	}{m.describe(), w})
	if err != nil {
		return m.Refusal(http.StatusInternalServerError, err)
	}
	return text
}

// describe returns the description of the server for one message. Each call increments Seq.
func (m *Monitor) describe() serverInfo {
	info := serverInfo{
		Name: m.server.Name, Host: m.server.Host, ID: m.server.ID, Version: m.server.Version, JetStream: m.server.JetStream,
		Domain: m.server.Domain, Seq: m.messages.Add(1), Time: now(), Software: software,
	}
	if info.JetStream {
		info.Flags = 1 // nats-server's flag for JetStream
	}
	return info
}

// data returns the content of the answer to a request, or nil for no answer. name must be a valid
// request.
func (m *Monitor) data(name string, q url.Values, o *options, from Requester) (any, error) {
	switch name {
	case UserInfoRequest:
		return from.Info(), nil
	case StatszRequest:
		return m.statsz(), nil
	case InfoRequest:
		answer, err := m.accountz(q.Get("acc"))
		if err != nil {
			return nil, err
		}
		return answer.Account, nil
	case StatzRequest:
		if name := q.Get("acc"); name != "" {
			o.Accounts = []string{name}
		}
		answer, err := m.accstatz(q)
		if len(o.Accounts) > 0 {
			answer.Accounts = slices.DeleteFunc(answer.Accounts, func(a *Account) bool { return !slices.Contains(o.Accounts, a.Account) })
		}
		if err == nil && len(answer.Accounts) == 0 && q.Get("unused") != "true" {
			return nil, nil
		}
		return answer, err
	case AccountSubsRequest:
		q.Set("subs", "true")
		return m.Subsz(q)
	case AccountStreamsRequest:
		return m.accountStreams(q)
	case RaftRequest:
		return struct{}{}, nil
	case ExpvarRequest:
		return newExpvarz(), nil
	case ProfileRequest:
		return map[string]any{"profile": nil, "error": "profiles are not supported"}, nil
	case IDRequest:
		return map[string]string{"name": m.server.Name, "host": m.server.Host, "id": m.server.ID}, nil
	}
	status, answer, err := m.paths["/"+strings.ToLower(name)](q)
	if h, ok := answer.(health); ok {
		h.StatusCode = status // over HTTP, it is the status of the answer
		answer = h
	}
	return answer, err
}

// UserInfo describes the requesting client. The nats tool displays it.
type UserInfo struct {
	User        string        `json:"user"`
	Account     string        `json:"account"`
	AccountName string        `json:"account_name,omitempty"`
	Permissions *Permissions  `json:"permissions,omitempty"`
	Expires     time.Duration `json:"expires,omitempty"`
}

// Permissions has the subjects that a user may publish and subscribe to.
type Permissions struct {
	Publish   Subjects `json:"publish"`
	Subscribe Subjects `json:"subscribe"`
	Responses *Answers `json:"responses,omitempty"`
}

// Subjects has allowed and denied subjects, which can have wildcards.
type Subjects struct {
	Allow []string `json:"allow,omitempty"`
	Deny  []string `json:"deny,omitempty"`
}

// Answers limits the replies of a user with allow_responses: their number, and the time for them.
type Answers struct {
	Max     int           `json:"max"`
	Expires time.Duration `json:"ttl"`
}

// statsz has the statistics of the server, for StatszRequest.
type statsz struct {
	Start               time.Time      `json:"start"`
	Mem                 int64          `json:"mem"`
	Cores               int            `json:"cores"`
	CPU                 float64        `json:"cpu"`
	Connections         int            `json:"connections"`
	TotalConnections    uint64         `json:"total_connections"`
	ActiveAccounts      int            `json:"active_accounts"`
	Subscriptions       uint32         `json:"subscriptions"`
	Sent                MsgBytes       `json:"sent"`
	Received            MsgBytes       `json:"received"`
	SentToClients       MsgBytes       `json:"sent_to_clients"`
	ReceivedFromClients MsgBytes       `json:"received_from_clients"`
	SlowConsumers       int64          `json:"slow_consumers"`
	StaleConnections    int64          `json:"stale_connections,omitempty"`
	StalledClients      int64          `json:"stalled_clients,omitempty"`
	MemLimit            int64          `json:"gomemlimit,omitempty"`
	MaxProcs            int            `json:"gomaxprocs"`
	ActiveServers       int            `json:"active_servers"`
	JetStream           *jetStreamVarz `json:"jetstream,omitempty"`
}

func (m *Monitor) statsz() *statsz {
	v := m.Varz()
	stats := &statsz{
		Start: v.Start, Mem: v.Mem, Cores: v.Cores, CPU: v.CPU,
		Connections: v.Connections, TotalConnections: v.TotalConnections,
		ActiveAccounts: len(m.accounts(false)), Subscriptions: v.Subscriptions,
		Sent: MsgBytes{v.OutMsgs, v.OutBytes}, Received: MsgBytes{v.InMsgs, v.InBytes},
		SlowConsumers: v.SlowConsumers, StaleConnections: v.StaleConnections, StalledClients: v.StalledClients,
		ActiveServers: 1, MemLimit: v.MemLimit, MaxProcs: v.MaxProcs,
	}
	stats.SentToClients, stats.ReceivedFromClients = MsgBytes{v.OutClientMsgs, v.OutClientBytes}, MsgBytes{v.InClientMsgs, v.InClientBytes}
	if m.server.JetStream {
		stats.JetStream = &v.JetStream
	}
	return stats
}

// DescribeServer returns the description of the server for one message, such as a trace.
func (m *Monitor) DescribeServer() json.RawMessage {
	text, _ := json.Marshal(m.describe()) // cannot fail with these types
	return text
}
