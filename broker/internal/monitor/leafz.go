package monitor

import (
	"cmp"
	"fmt"
	"net/url"
	"time"
)

// Leaf is the state of a remote: the broker is a leaf node of its hub. With Accepted, it is
// a leaf node that has connected to the broker.
type Leaf struct {
	Account                  string
	Accepted, Isolated       bool
	Hosts                    []string // the configured addresses, each "host:port"
	DenyImports, DenyExports []string
	Conn                     *Conn  // nil while the broker is not connected
	Problem                  string // the last failure, if Conn is nil
}

// describeProblem returns the text for a remote that is not connected.
func (l *Leaf) describeProblem() string {
	return fmt.Sprintf("account %s is not connected to its hub: %s", l.Account, cmp.Or(l.Problem, "the first attempt is in progress"))
}

// hubProblems returns a text for each remote that is not connected.
func (m *Monitor) hubProblems() (problems []string) {
	for _, l := range m.source.Leaves() {
		if l.Conn == nil {
			problems = append(problems, l.describeProblem())
		}
	}
	return problems
}

// leafz is the answer to /leafz, with nats-server's fields.
type leafz struct {
	ID       string     `json:"server_id"`
	Now      time.Time  `json:"now"`
	NumLeafs int        `json:"leafnodes"`
	Leafs    []leafInfo `json:"leafs"`
}

type leafInfo struct {
	ID          uint64   `json:"id"`
	Name        string   `json:"name"`
	IsSpoke     bool     `json:"is_spoke"`
	IsIsolated  bool     `json:"is_isolated,omitempty"`
	Account     string   `json:"account"`
	IP          string   `json:"ip"`
	Port        int      `json:"port"`
	RTT         string   `json:"rtt,omitempty"`
	InMsgs      int64    `json:"in_msgs"`
	OutMsgs     int64    `json:"out_msgs"`
	InBytes     int64    `json:"in_bytes"`
	OutBytes    int64    `json:"out_bytes"`
	NumSubs     uint32   `json:"subscriptions"`
	Subs        []string `json:"subscriptions_list,omitempty"`
	Compression string   `json:"compression"`
	WebSocket   bool     `json:"websocket,omitempty"`
}

// maxLeafSubs limits the subscriptions that /leafz lists for each connection.
const maxLeafSubs = 100_000

func (m *Monitor) leafz(q url.Values) (*leafz, error) {
	p := query{values: q}
	subs, account := p.boolean("subs"), q.Get("acc")
	answer := &leafz{ID: m.server.ID, Now: now(), Leafs: []leafInfo{}}
	space := m.space()
	for _, l := range m.source.Leaves() {
		c := l.Conn
		if c == nil || account != "" && account != l.Account {
			continue
		}
		info := leafInfo{
			ID: c.CID, Name: c.Name, IsSpoke: !l.Accepted, IsIsolated: l.Isolated, Account: l.Account, IP: c.IP, Port: c.Port, RTT: c.RTT,
			InMsgs: c.InMsgs, OutMsgs: c.OutMsgs, InBytes: c.InBytes, OutBytes: c.OutBytes,
			NumSubs: c.NumSubs, Compression: "off", WebSocket: c.Type == "websocket",
		}
		fits := space.reserveConn(&info)
		if !fits {
			return nil, errTooLong
		}
		if subs {
			for _, s := range c.SomeSubs(maxLeafSubs) {
				fits := space.reserve(len(`"",`), s.Subject)
				if !fits {
					return nil, errTooLong
				}
				info.Subs = append(info.Subs, s.Subject)
			}
		}
		answer.Leafs = append(answer.Leafs, info)
	}
	answer.NumLeafs = len(answer.Leafs)
	return answer, p.err
}

// leafVarz has the port for leaf nodes and the configured remotes, for /varz.
type leafVarz struct {
	Host        string       `json:"host,omitempty"`
	Port        int          `json:"port,omitempty"`
	AuthTimeout float64      `json:"auth_timeout,omitempty"`
	TLSTimeout  float64      `json:"tls_timeout,omitempty"`
	TLSRequired bool         `json:"tls_required,omitempty"`
	TLSVerify   bool         `json:"tls_verify,omitempty"`
	Remotes     []remoteVarz `json:"remotes,omitempty"`
}

type remoteVarz struct {
	Account string   `json:"local_account"`
	Hosts   []string `json:"urls"`
	Deny    struct {
		Exports []string `json:"exports,omitempty"`
		Imports []string `json:"imports,omitempty"`
	} `json:"deny,omitzero"`
}

func (m *Monitor) remotes() (list []remoteVarz) {
	for _, l := range m.source.Leaves() {
		if l.Accepted {
			continue
		}
		remote := remoteVarz{Account: l.Account, Hosts: l.Hosts}
		remote.Deny.Exports, remote.Deny.Imports = l.DenyExports, l.DenyImports
		list = append(list, remote)
	}
	return list
}
