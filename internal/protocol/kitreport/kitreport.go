// Package kitreport lets Vigil's clients, the guard and the proxy report the state of a connection to the test kit.
//
// The traffic does not show that state. Clients keep a stale connection open, and a silent broker cannot see which client dials
// it. Clients also log in on connections that they never use.
//
// The connection itself cannot carry a report: its buffers may be full, and a crashed broker decrypts nothing. So a test kit
// in the same process gets a call, and one in another process names a port in its INFO. Other servers get nothing.
package kitreport

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// State is the state of a connection, as its client sees it.
type State string

// The states.
const (
	Connecting State = "connecting" // the client logs in, or restores its subscriptions
	Standby    State = "standby"    // a trial login or a temporary spare line, which the client will not replace
	InUse      State = "in use"     // the client's own line or its permanent spare line works
	Stale      State = "stale"
)

// Report is about one connection. A Port gets each Report as JSON, on a new TCP connection. The kit closes that
// connection when it has handled the Report.
type Report struct {
	Client string `json:"client"` // the client's address
	State  State  `json:"state"`
	Number uint64 `json:"number"` // grows, because reports can overtake each other
}

var lastNumber atomic.Uint64

// Kit is a test kit in this process.
type Kit interface {
	// ListensAt is called for the connections of all tests, so it must use no state of a synctest bubble.
	ListensAt(server net.Addr) bool
	HandleReport(Report)
}

// kits has a key for each Kit. It is empty outside of tests.
var kits sync.Map

// Register makes k get the reports of this process, until Unregister.
func Register(k Kit) { kits.Store(k, nil) }

// Unregister undoes Register.
func Unregister(k Kit) { kits.Delete(k) }

// Port is where a test kit accepts the reports about one connection. It is zero for any other server.
type Port struct {
	Number uint16
	Client uint16 // the port of the connection's client, as the test kit sees it
}

// portMark and the Port begin the value of "go" in an INFO. Some client libraries would refuse a new key.
const (
	goKey    = `"go":"`
	portMark = goKey + "vigil-test-kit:"
)

// AddTo returns the text of an INFO with p. An INFO without the key "go" stays as it is.
func (p Port) AddTo(info []byte) []byte {
	return bytes.Replace(info, []byte(goKey), fmt.Appendf(nil, "%s%d:%d ", portMark, p.Number, p.Client), 1)
}

// PortIn returns the Port in the text of an INFO.
func PortIn(info []byte) Port {
	_, rest, found := bytes.Cut(info, []byte(portMark))
	if !found {
		return Port{}
	}
	var p Port
	_, err := fmt.Sscanf(string(rest), "%d:%d", &p.Number, &p.Client)
	if err != nil {
		return Port{}
	}
	return p
}

// Send reports the state of nc if its server is a test kit. port is from the server's INFO. Send waits for no I/O.
func Send(nc net.Conn, port Port, state State) {
	if kit := findKit(nc); kit != nil {
		kit.HandleReport(newReport(nc, state))
	} else if address, ok := port.addressFor(nc); ok {
		newReport(nc, state).startSending(address)
	}
}

// SendFirst is like Send, but waits until the test kit has the report, or loginEnded is closed. Call it between INFO and
// CONNECT: without a report, the kit counts a login as a reconnect.
func SendFirst(nc net.Conn, port Port, state State, loginEnded <-chan struct{}) {
	if kit := findKit(nc); kit != nil {
		kit.HandleReport(newReport(nc, state))
	} else if address, ok := port.addressFor(nc); ok {
		select {
		case <-newReport(nc, state).startSending(address):
		case <-loginEnded:
		}
	}
}

// IsKit reports whether the server of nc is a test kit. port is from its INFO.
func IsKit(nc net.Conn, port Port) bool { return port.Number != 0 || findKit(nc) != nil }

// findKit returns the server of nc if that is a Kit, or else nil.
func findKit(nc net.Conn) Kit {
	for key := range kits.Range {
		if kit := key.(Kit); kit.ListensAt(nc.RemoteAddr()) {
			return kit
		}
	}
	return nil
}

func newReport(nc net.Conn, state State) Report {
	client := fmt.Sprint(nc.LocalAddr()) // a dialer's connection may have no address
	return Report{Client: client, State: state, Number: lastNumber.Add(1)}
}

// addressFor returns the address of p on the host of nc's server. ok is only true for a direct connection on loopback. A remote
// server must not choose a local port: through a tunnel or a proxy it has a loopback address, but cannot see the client's port.
func (p Port) addressFor(nc net.Conn) (address netip.AddrPort, ok bool) {
	if p.Number == 0 {
		return netip.AddrPort{}, false
	}
	local, _ := nc.LocalAddr().(*net.TCPAddr)
	remote, _ := nc.RemoteAddr().(*net.TCPAddr)
	host := remote.AddrPort().Addr()
	isDirect := p.Client != 0 && local.AddrPort().Port() == p.Client
	return netip.AddrPortFrom(host.Unmap(), p.Number), host.IsLoopback() && isDirect
}

const sendTimeout = 10 * time.Second

// startSending returns a channel that is closed when sendTo has ended.
func (r Report) startSending(address netip.AddrPort) <-chan struct{} {
	ended := make(chan struct{})
	// Owned by the caller, which need not wait for it. Ends within sendTimeout.
	go func() {
		defer close(ended)
		r.sendTo(address)
	}()
	return ended
}

// sendTo ignores errors: the test kit may have ended. If it has not, its wait fails and names the client.
func (r Report) sendTo(address netip.AddrPort) {
	dialer := net.Dialer{Deadline: time.Now().Add(sendTimeout)}
	nc, err := dialer.Dial("tcp", address.String())
	if err != nil {
		return
	}
	defer nc.Close()
	_ = nc.SetDeadline(dialer.Deadline)
	_ = json.NewEncoder(nc).Encode(r)
	_, _ = nc.Read(make([]byte, 1)) // returns when the kit closes nc
}
