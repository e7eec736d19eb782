package wire

//vigil:pure

import (
	"encoding/json"
	"fmt"
)

// InfoLine is the JSON in an INFO. When it is parsed, unknown fields are ignored, and missing ones have
// the zero value.
type InfoLine struct {
	ServerID   string `json:"server_id"`
	ServerName string `json:"server_name"`
	// Version is a semantic version. Clients use it to decide which features they can use.
	Version string `json:"version"`
	// Proto is 1 if the broker supports echo and may send further INFOs.
	Proto int    `json:"proto"`
	Go    string `json:"go,omitempty"`
	Host  string `json:"host"`
	Port  int    `json:"port"`
	// GitCommit identifies the build of a nats-server. Vigil's broker sends VigilMark.
	GitCommit string `json:"git_commit,omitempty"`
	// Headers is set if the broker supports headers: HPUB and HMSG.
	Headers bool `json:"headers"`
	// JetStream is set if the broker serves streams.
	JetStream bool   `json:"jetstream,omitempty"`
	Domain    string `json:"domain,omitempty"` // the JetStream domain
	// APILevel is the level of the JetStream API. Clients check it before they use newer features.
	APILevel int `json:"api_lvl,omitempty"`
	// MaxPayload is the maximum size of a published message with its headers, in bytes.
	MaxPayload int64 `json:"max_payload"`
	// ClientID is the number of the connection. It is unique until the broker is restarted.
	ClientID uint64 `json:"client_id,omitempty"`
	// ClientIP is the client's address as the broker sees it.
	ClientIP string `json:"client_ip,omitempty"`

	AuthRequired bool `json:"auth_required,omitempty"`
	TLSRequired  bool `json:"tls_required,omitempty"`
	TLSAvailable bool `json:"tls_available,omitempty"`
	// TLSVerify is set if clients must have a certificate.
	TLSVerify bool `json:"tls_verify,omitempty"`
	// Nonce must be signed by clients that authenticate with a key.
	Nonce string `json:"nonce,omitempty"`
	// ConnectURLs lists addresses of other brokers of the same cluster.
	ConnectURLs []string `json:"connect_urls,omitempty"`
	Cluster     string   `json:"cluster,omitempty"`
	// LameDuck is set in lame duck mode: the broker will stop soon.
	LameDuck bool `json:"ldm,omitempty"`

	// ConnectInfo is set in the INFO that follows a client's first PONG. This INFO also has the client's account.
	ConnectInfo     bool   `json:"connect_info,omitempty"`
	RemoteAccount   string `json:"remote_account,omitempty"`
	IsSystemAccount bool   `json:"acc_is_sys,omitempty"`

	// ReportsSilence is set if the broker supports the extension "Silence reports" of the package documentation.
	// ParseInfo sets it for Vigil's broker.
	ReportsSilence bool `json:"-"`
	// ReplacedSilence is the response to ConnectLine.Replaces: how many milliseconds ago the broker last received
	// data on the lost connection. It is nil if the broker does not know that connection.
	ReplacedSilence *int64 `json:"was_heard_ms,omitempty"`
}

// VigilMark is the value of git_commit by which clients and leaf nodes recognize Vigil's broker. It cannot have a key of
// its own: some client libraries refuse an INFO with a key that nats-server does not send.
const VigilMark = "vigil"

// AppendInfo appends an INFO.
func AppendInfo(dst []byte, info *InfoLine) []byte {
	dst = append(dst, "INFO "...)
	dst = appendJSON(dst, info)
	return append(dst, " \r\n"...) // nats-server, too, sends a space before the CRLF
}

// ParseInfo decodes the argument of an INFO.
func ParseInfo(arg []byte) (*InfoLine, error) {
	info := new(InfoLine)
	if err := json.Unmarshal(arg, info); err != nil {
		return nil, fmt.Errorf("wire: INFO: %w", err)
	}
	info.ReportsSilence = info.GitCommit == VigilMark
	return info, nil
}

// ConnectLine is the JSON in a CONNECT.
type ConnectLine struct {
	// Verbose requests +OK after every operation.
	Verbose bool `json:"verbose"`
	// Pedantic requests that the broker checks the subjects of published messages.
	Pedantic bool `json:"pedantic"`
	// Echo requests that the connection's subscriptions also get its own messages.
	Echo bool `json:"echo"`
	// Headers is set if the client supports headers: HPUB and HMSG.
	Headers bool `json:"headers"`
	// NoResponders requests a message with status 503 for requests without responders.
	NoResponders bool `json:"no_responders"`
	// Protocol is 1 if the client supports further INFOs.
	Protocol int `json:"protocol"`

	Lang    string `json:"lang,omitempty"`
	Version string `json:"version,omitempty"`
	Name    string `json:"name,omitempty"`

	User      string `json:"user,omitempty"`
	Pass      string `json:"pass,omitempty"`
	AuthToken string `json:"auth_token,omitempty"`
	JWT       string `json:"jwt,omitempty"`
	NKey      string `json:"nkey,omitempty"`
	Signature string `json:"sig,omitempty"`

	TLSRequired bool `json:"tls_required,omitempty"`

	// ReportSilenceAfter is a time in milliseconds. If the broker receives no data from the client for this long,
	// it sends a PING with the time since the last data. With 0 it does not. Clients send this field only if the
	// broker's INFO has ReportsSilence.
	ReportSilenceAfter int64 `json:"mutual_ms,omitempty"`
	// Replaces identifies the lost connection that the new connection replaces.
	Replaces *ConnID `json:"was,omitempty"`

	// A broker without accounts refuses clients that set Account or NewAccount.
	Account    string `json:"account,omitempty"`
	NewAccount bool   `json:"new_account,omitempty"`
}

// ConnID identifies a connection by the fields of its INFO.
type ConnID struct {
	ServerID string `json:"server_id"`
	ClientID uint64 `json:"client_id"`
}

// DefaultConnect returns the settings before the first CONNECT. They also apply to fields that a
// CONNECT leaves out.
func DefaultConnect() ConnectLine {
	return ConnectLine{Verbose: true, Pedantic: true, Echo: true}
}

// AppendConnect appends a CONNECT.
func AppendConnect(dst []byte, connect *ConnectLine) []byte {
	dst = append(dst, "CONNECT "...)
	dst = appendJSON(dst, connect)
	return append(dst, crlf...)
}

// Merge decodes the argument of a CONNECT into c. Fields that the CONNECT leaves out keep their value,
// since a client may send a second CONNECT. After an error c is unchanged.
func (c *ConnectLine) Merge(arg []byte) error {
	merged := *c
	if err := json.Unmarshal(arg, &merged); err != nil {
		return fmt.Errorf("wire: CONNECT: %w", err)
	}
	*c = merged
	return nil
}

// appendJSON appends v as JSON. v consists of strings, numbers and booleans, so encoding cannot fail.
func appendJSON(dst []byte, v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic("wire: " + err.Error())
	}
	return append(dst, text...)
}
