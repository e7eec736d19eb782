package faultproxy

import (
	"net"
	"sync/atomic"
)

// ClientConn is the connection that Config.Serve passes to the broker. Data that the broker writes goes
// to the client, and the broker reads what the client has sent. As with net.Pipe, a write returns only
// when the other end has read the data.
//
// The proxy cannot parse encrypted data. The code that decrypts it must call [ClientConn.Within], so
// that the taps get the decrypted data.
type ClientConn struct {
	net.Conn // the broker's end of a pipe
	conn     *conn
	sent     atomic.Int64 // bytes that the broker has written
}

// RemoteAddr returns the client's address.
func (v *ClientConn) RemoteAddr() net.Addr { return v.conn.client.RemoteAddr() }

// Write sends data to the client.
func (v *ClientConn) Write(p []byte) (int, error) {
	v.sent.Add(int64(len(p)))
	return v.Conn.Write(p)
}

// Go runs f in a goroutine. An implementation of Config.Serve can use it, because Serve must return at
// once. f must return when the connection is closed. Proxy.Close waits for f.
func (v *ClientConn) Go(f func()) { v.conn.proxy.wg.Go(f) }

// Within wraps decrypted, the decrypted stream of the connection, so that the proxy can parse it. The
// broker must read and write the result in place of decrypted, from the first byte on. It must process
// the data of each read before the next read. Package broker calls this method through an interface, so
// its name must not change.
func (v *ClientConn) Within(decrypted net.Conn) net.Conn {
	return &decryptedConn{Conn: decrypted, client: v}
}

// decryptedConn is the decrypted stream of a ClientConn. It passes a copy of the data to the taps.
type decryptedConn struct {
	net.Conn
	client  *ClientConn
	pending []operation // operations that the broker has read but not processed; used only by Read
}

// Read reads the client's data. The broker calls it again when it has processed the data of the last read.
// So the operations in that data count as delivered now.
func (w *decryptedConn) Read(p []byte) (int, error) {
	c := w.client.conn
	if len(w.pending) > 0 {
		c.recordDelivered(ToBroker, w.pending)
	}
	n, err := w.Conn.Read(p)
	w.pending = c.toTap.feed(p[:n])
	c.recordSending(ToBroker, w.pending)
	return n, err
}

// Write writes data for the client. Its operations count as delivered later, when the proxy has forwarded
// the encrypted bytes: see takeEncrypted.
func (w *decryptedConn) Write(p []byte) (int, error) {
	c := w.client.conn
	if ops := c.fromTap.feed(p); len(ops) > 0 {
		c.proxy.mu.Lock()
		c.encrypted = append(c.encrypted, encryptedOps{offset: w.client.sent.Load(), ops: ops})
		c.proxy.mu.Unlock()
	}
	return w.Conn.Write(p)
}

// encryptedOps are operations that the broker has encrypted, but that were not sent to the client yet.
type encryptedOps struct {
	offset int64 // number of encrypted bytes before them
	ops    []operation
}

// takeEncrypted must be called before the next n encrypted bytes are sent to the client. It returns the
// operations that begin in them, and removes these from c.encrypted.
func (c *conn) takeEncrypted(n int) (all []operation) {
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	c.sent += int64(n)
	for len(c.encrypted) > 0 && c.encrypted[0].offset < c.sent {
		all = append(all, c.encrypted[0].ops...)
		c.encrypted = c.encrypted[1:]
	}
	return all
}

// isTLS reports whether data begins with a TLS record: the first byte of a record is its type, 0x14
// to 0x17. data must not begin in the middle of an operation.
func isTLS(data []byte) bool { return data[0] >= 0x14 && data[0] <= 0x17 }
