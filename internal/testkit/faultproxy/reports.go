package faultproxy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/netip"
	"time"

	"vigil/internal/protocol/kitreport"
)

// maxReport is the maximum size of a report, in bytes.
const maxReport = 1 << 10

// settleTime is how long AwaitStale waits after a report. The client updates its status and calls OnEvent in other goroutines.
// The report cannot wait for them, because OnEvent may wait for the test.
//
// If the report is older than the fault, the time begins with the fault: the report of a recovery may be on its way.
const settleTime = 50 * time.Millisecond

// reportReceiver gets the reports of a proxy's clients about their connections. Faults do not affect it.
type reportReceiver struct {
	proxy    *Proxy
	listener *tcpListener // for other processes; nil with Config.InMemory
}

func (r *reportReceiver) start() {
	kitreport.Register(r)
	if r.listener != nil {
		r.proxy.wg.Go(r.accept) // ends with close
	}
}

func (r *reportReceiver) close() error {
	kitreport.Unregister(r)
	if r.listener == nil {
		return nil
	}
	return r.listener.close()
}

func (r *reportReceiver) accept() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for {
		nc, err := r.listener.accept()
		if err != nil {
			return // closed
		}
		r.proxy.wg.Go(func() { r.read(ctx, nc) })
	}
}

func (r *reportReceiver) read(ctx context.Context, nc net.Conn) {
	defer nc.Close()
	stop := context.AfterFunc(ctx, func() { nc.Close() })
	defer stop()
	var report kitreport.Report
	err := json.NewDecoder(io.LimitReader(nc, maxReport)).Decode(&report)
	if err == nil {
		r.HandleReport(report)
	}
}

// announce adds the listener's port if data is only an INFO for c. t is the tap that gets data next.
func (r *reportReceiver) announce(c *conn, t *tap, data []byte) []byte {
	isInfo := t.atStart() && bytes.HasPrefix(data, []byte("INFO ")) && bytes.IndexByte(data, '\n') == len(data)-1
	if !isInfo || r.listener == nil {
		return data
	}
	client, err := netip.ParseAddrPort(c.rec.remote)
	if err != nil {
		return data // a client in memory needs no port
	}
	own := r.listener.addr().(*net.TCPAddr).AddrPort()
	return kitreport.Port{Number: own.Port(), Client: client.Port()}.AddTo(data)
}

// ListensAt implements kitreport.Kit.
func (r *reportReceiver) ListensAt(server net.Addr) bool {
	if tcp, ok := server.(*net.TCPAddr); ok {
		return tcp.String() == r.proxy.addr.String()
	}
	return server == r.proxy.memListener.Addr()
}

// HandleReport implements kitreport.Kit.
func (r *reportReceiver) HandleReport(report kitreport.Report) {
	p := r.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.ownConns {
		if c.rec.remote != report.Client || c.rec.isClosed() {
			continue
		}
		if report.Number > c.rec.report.Number {
			c.rec.report = report
		}
		if report.State == kitreport.Stale {
			c.rec.foundStale = cmp.Or(c.rec.foundStale, time.Now())
			p.logEvent(c.rec, "has noticed: it reports this connection as stale")
		}
		if isSilent := c.state == stateOrphan || c.heldLocked(); isSilent {
			c.rec.forgetEarlierLoss()
		}
		p.notifyLocked()
	}
}
