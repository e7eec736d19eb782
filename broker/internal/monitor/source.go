package monitor

import (
	"time"

	"vigil/broker/internal/service"
)

// Source is the broker that is monitored. Its methods return copies that the caller may change.
// They may be called concurrently.
type Source interface {
	// Varz returns the settings and statistics of the broker. The Monitor adds the name, version,
	// memory and CPU.
	Varz() *Varz
	// Unhealthy returns the reason why clients cannot connect, or "" if they can.
	Unhealthy() string
	// OperatorProblem describes the trusted operators if all of them have expired. Otherwise it returns "".
	OperatorProblem() string
	// StreamProblem returns the reason why streams cannot store messages, or "" if they can. down
	// is set if streams do not work at all.
	StreamProblem() (problem string, down bool)
	// Streams returns the state of the streams. It returns nil if there are none, or if they do not work.
	Streams(service.StreamQuery) *service.StreamReport
	// Conns returns the connections of an account, or of all accounts if account is "". open
	// selects the open connections, closed those that were closed recently.
	Conns(account string, open, closed bool) []*Conn
	// Leaves returns the remotes of which the broker is a leaf node, and its own leaf nodes.
	Leaves() []Leaf
	// Accounts returns all accounts, sorted by name.
	Accounts() []*Account
	// Match returns the subscriptions that would receive a message with that subject: at most limit
	// of them, from the index offset on. total is the number of all these subscriptions. If account
	// is "", Match searches all accounts.
	Match(account, subject string, offset, limit int) (page []Sub, total int)
}

// Server describes the broker that is monitored.
type Server struct {
	ID, Name, Host, Version string
	// Base is a prefix for all HTTP paths, such as "/nats", or "".
	Base string
	// JetStream is set if the broker serves streams.
	JetStream bool
	// Domain is the JetStream domain, or "".
	Domain string
}

// Sub is a subscription in the answers to /subsz and /connz?subs=detail. Max is the number of
// messages after which it ends.
type Sub struct {
	Account string `json:"account,omitempty"`
	Subject string `json:"subject"`
	Queue   string `json:"qgroup,omitempty"`
	SID     string `json:"sid"`
	Msgs    int64  `json:"msgs"`
	Max     int64  `json:"max,omitempty"`
	CID     uint64 `json:"cid"`
}

// Account has the statistics of an account. As in nats-server, Sent counts the messages that the
// server has sent to clients, and Received those from clients.
type Account struct {
	Account       string   `json:"acc"`
	Name          string   `json:"name"`
	Conns         int      `json:"conns"`
	Leafs         int      `json:"leafnodes"`
	TotalConns    int      `json:"total_conns"`
	NumSubs       uint32   `json:"num_subscriptions"`
	Sent          MsgBytes `json:"sent"`
	Received      MsgBytes `json:"received"`
	SlowConsumers int64    `json:"slow_consumers"`

	// Inserts and Removes count the subscriptions that were added and removed.
	Inserts, Removes uint64 `json:"-"`
	// Lookups counts the searches for the subscriptions that match a subject.
	Lookups uint64 `json:"-"`
	// NameTag is the name in the account's JWT, or "".
	NameTag string `json:"-"`
	// Issuer returns the key that has signed the account. It is nil if accounts are not signed.
	Issuer func() string `json:"-"`
	// Rules returns the account's imports and mappings.
	Rules func() Rules `json:"-"`
}

// Rules are the imports and mappings in the details of an account.
type Rules struct {
	Mappings map[string][]MappedTo `json:"mappings,omitempty"` // by the published subject
	Imports  []Import              `json:"imports,omitempty"`
}

// MappedTo is a new subject of a mapping. Weight is its share of the messages, in percent.
type MappedTo struct {
	Subject string `json:"subject"`
	Weight  int    `json:"weight"`
}

// Import is a subject of another account. Type is "stream" or "service".
type Import struct {
	Subject string `json:"subject"`
	Account string `json:"account"`
	To      string `json:"local_subject"`
	Type    string `json:"type"`
	Invalid bool   `json:"invalid"`
}

// MsgBytes counts messages, and the bytes of their headers and payloads.
type MsgBytes struct {
	Msgs  int64 `json:"msgs"`
	Bytes int64 `json:"bytes"`
}

// Conn is a connection in the answer to /connz.
type Conn struct {
	CID          uint64     `json:"cid"`
	Kind         string     `json:"kind"`
	Type         string     `json:"type"`
	IP           string     `json:"ip"`
	Port         int        `json:"port"`
	Start        time.Time  `json:"start"`
	LastActivity time.Time  `json:"last_activity"`
	Stop         *time.Time `json:"stop,omitempty"`
	Reason       string     `json:"reason,omitempty"`
	RTT          string     `json:"rtt"`
	Uptime       string     `json:"uptime"`
	Idle         string     `json:"idle"`
	Pending      int        `json:"pending_bytes"`
	InMsgs       int64      `json:"in_msgs"`
	OutMsgs      int64      `json:"out_msgs"`
	InBytes      int64      `json:"in_bytes"`
	OutBytes     int64      `json:"out_bytes"`
	Stalls       int64      `json:"stalls,omitempty"`
	NumSubs      uint32     `json:"subscriptions"`
	// The next two fields are in milliseconds, and nats-server does not have them. Unheard comes
	// from the client's last PING: it is how long the client had received nothing from the broker
	// at that moment. Unanswered is how long the broker has waited for the client's PONG.
	Unheard      int64      `json:"unheard_ms,omitempty"`
	Unanswered   int64      `json:"unanswered_ms,omitempty"`
	Name         string     `json:"name,omitempty"`
	Lang         string     `json:"lang,omitempty"`
	Version      string     `json:"version,omitempty"`
	TLSVersion   string     `json:"tls_version,omitempty"`
	TLSCipher    string     `json:"tls_cipher_suite,omitempty"`
	TLSPeerCerts []PeerCert `json:"tls_peer_certs,omitempty"`
	TLSFirst     bool       `json:"tls_first,omitempty"`
	User         string     `json:"authorized_user,omitempty"`
	Account      string     `json:"account,omitempty"`
	NameTag      string     `json:"name_tag,omitempty"`
	Subs         []string   `json:"subscriptions_list,omitempty"`
	SubsDetail   []Sub      `json:"subscriptions_list_detail,omitempty"`

	// Auth is the client's user. Its fields are copied to User, Account, NameTag and TLSPeerCerts if the
	// query has auth=true.
	Auth Auth `json:"-"`
	// RoundTrip and Lived are the same durations as RTT and Uptime, for sorting.
	RoundTrip, Lived time.Duration `json:"-"`
	// ListSubs returns at most limit subscriptions, sorted by SID. offset is the number to skip.
	// SomeSubs returns at most limit subscriptions in any order, which takes less time. For a
	// closed connection, both functions are nil, and ClosedSubs has some of its subscriptions.
	ListSubs   func(offset, limit int) []Sub `json:"-"`
	SomeSubs   func(limit int) []Sub         `json:"-"`
	ClosedSubs []Sub                         `json:"-"`
}

// Auth is the user of a client, with its account and certificates.
type Auth struct {
	User, Account string
	AccountName   string // from the account's JWT, or ""
	Certs         []PeerCert
}

// PeerCert is a client's certificate.
type PeerCert struct {
	Subject string `json:"subject,omitempty"`
	KeySum  string `json:"spki_sha256,omitempty"`
	Sum     string `json:"cert_sha256,omitempty"`
}

// Page returns the part of a list with n elements that offset and limit select: list[from:to].
func Page(n, offset, limit int) (from, to int) {
	from = min(max(offset, 0), n)
	return from, from + min(max(limit, 0), n-from)
}
