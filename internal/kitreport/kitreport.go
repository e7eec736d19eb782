// Package kitreport lets Vigil's clients, the guard and the proxy report a stale connection to the test kit.
//
// They keep such a connection open, and a silent broker cannot see which client dials it. The connection itself cannot
// carry the report: its buffers may be full, and a crashed broker decrypts nothing. So a test kit in the same process gets
// a call, and one in another process names a port in its INFO. Other servers get nothing.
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
	Watched State = "watched" // the connection is new, or works again
	Stale   State = "stale"
)

// Report is about one connection. A Port gets each Report as JSON, on a new TCP connection.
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
	for key := range kits.Range {
		if k := key.(Kit); k.ListensAt(nc.RemoteAddr()) {
			k.HandleReport(newReport(nc, state))
			return
		}
	}
	if port.Number == 0 {
		return
	}
	if address, ok := port.at(nc.LocalAddr(), nc.RemoteAddr()); ok {
		// Owned by this call. Ends within dialTimeout.
		go newReport(nc, state).sendTo(address)
	}
}

func newReport(nc net.Conn, state State) Report {
	client := fmt.Sprint(nc.LocalAddr()) // a dialer's connection may have no address
	return Report{Client: client, State: state, Number: lastNumber.Add(1)}
}

// at returns the address of p on the host of server. ok is only true for a direct connection on loopback. A remote server
// must not choose a local port: through a tunnel or a proxy it has a loopback address, but cannot see the client's port.
func (p Port) at(client, server net.Addr) (address netip.AddrPort, ok bool) {
	local, _ := client.(*net.TCPAddr)
	remote, _ := server.(*net.TCPAddr)
	host := remote.AddrPort().Addr()
	isDirect := p.Client != 0 && local.AddrPort().Port() == p.Client
	return netip.AddrPortFrom(host.Unmap(), p.Number), host.IsLoopback() && isDirect
}

const dialTimeout = 10 * time.Second

// sendTo ignores errors: the test kit may have ended. If it has not, its wait fails and names the client.
func (r Report) sendTo(address netip.AddrPort) {
	nc, err := net.DialTimeout("tcp", address.String(), dialTimeout)
	if err != nil {
		return
	}
	defer nc.Close()
	_ = json.NewEncoder(nc).Encode(r)
}
