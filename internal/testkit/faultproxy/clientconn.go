package faultproxy

import (
	"io"
	"net"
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

	// Guarded by Cluster.mu.
	written    int64       // bytes that the broker has written
	nextRecord []operation // operations that end in the TLS record that is being encrypted
}

// RemoteAddr returns the client's address.
func (v *ClientConn) RemoteAddr() net.Addr { return v.conn.client.RemoteAddr() }

// Read reads the client's data. After io.EOF, the broker can still write.
func (v *ClientConn) Read(p []byte) (int, error) {
	for !v.conn.inputEnded.Load() {
		n, err := v.Conn.Read(p)
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
	}
	return 0, io.EOF
}

// Write sends data to the client.
func (v *ClientConn) Write(p []byte) (int, error) {
	c := v.conn
	c.proxy.mu.Lock()
	v.written += int64(len(p))
	if len(v.nextRecord) > 0 {
		c.encrypted = append(c.encrypted, encryptedOps{end: v.written, ops: v.nextRecord})
		v.nextRecord = nil
	}
	c.proxy.mu.Unlock()
	return v.Conn.Write(p)
}

// setNextRecord sets the operations that end in the next write.
func (v *ClientConn) setNextRecord(ops []operation) {
	v.conn.proxy.mu.Lock()
	defer v.conn.proxy.mu.Unlock()
	v.nextRecord = ops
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
	client *ClientConn

	// Used only by Read.
	pending []operation // operations that the broker has read but not processed
	unread  []byte      // the rest of their data, which the added PINGs have made too long for one read
}

// Read reads the client's data. The broker calls it again when it has processed the data of the last read.
// So the operations in that data count as delivered now.
func (w *decryptedConn) Read(p []byte) (n int, err error) {
	if len(w.unread) > 0 {
		n = copy(p, w.unread)
		w.unread = w.unread[n:]
		return n, nil
	}
	c := w.client.conn
	if len(w.pending) > 0 {
		c.recordDelivered(ToBroker, w.pending)
	}
	n, err = w.Conn.Read(p)
	w.pending = c.toTap.feed(p[:n])
	c.recordSending(ToBroker, w.pending)
	data := addPings(p[:n], w.pending)
	n = copy(p, data)
	w.unread = data[n:]
	if n > 0 {
		return n, nil // package tls returns an error again
	}
	if err == io.EOF {
		c.awaitPongs() // the caller may be a relay that now closes its pipe to the broker
	}
	return 0, err
}

// oneRecord is a number of bytes that crypto/tls always puts into one record, which it sends with one
// write. It splits longer data into records of sizes that the caller cannot know.
const oneRecord = 1024

// Write writes data for the client.
func (w *decryptedConn) Write(p []byte) (int, error) {
	c := w.client.conn
	data := c.takeAnswers(p)
	written, err := w.writeRecords(c.proxy.reports.announce(c, &c.fromTap, data))
	if err != nil {
		return min(written, len(p)), err
	}
	return len(p), nil
}

// writeRecords encrypts and writes p. A client can decrypt only complete TLS records. So an operation counts
// as delivered when the proxy has forwarded the whole record in which it ends: see takeEncrypted. To know
// that record, writeRecords encrypts the ends of operations in pieces of at most oneRecord bytes.
func (w *decryptedConn) writeRecords(p []byte) (written int, err error) {
	for start := 0; start < len(p); start += oneRecord {
		end := min(start+oneRecord, len(p))
		ops := w.client.conn.fromTap.feed(p[start:end])
		if len(ops) == 0 && end < len(p) {
			continue // the inside of a large message keeps its large records
		}
		n, err := w.encrypt(p[written:start], nil)
		if written += n; err != nil {
			return written, err
		}
		n, err = w.encrypt(p[start:end], ops)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// encrypt writes p, in which ops end.
func (w *decryptedConn) encrypt(p []byte, ops []operation) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	w.client.setNextRecord(ops)
	defer w.client.setNextRecord(nil) // after a failure, the next write is an alert
	return w.Conn.Write(p)
}

// encryptedOps are operations that the broker has encrypted, but that were not sent to the client yet.
type encryptedOps struct {
	end int64 // number of encrypted bytes up to the end of their record
	ops []operation
}

// takeEncrypted must be called before the next n encrypted bytes are sent to the client. It returns the
// operations whose records end in them, and removes these from c.encrypted.
func (c *conn) takeEncrypted(n int) (all []operation) {
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	c.sent += int64(n)
	for len(c.encrypted) > 0 && c.encrypted[0].end <= c.sent {
		all = append(all, c.encrypted[0].ops...)
		c.encrypted = c.encrypted[1:]
	}
	return all
}

// isTLS reports whether data begins with a TLS record: the first byte of a record is its type, 0x14
// to 0x17. data must not begin in the middle of an operation.
func isTLS(data []byte) bool { return data[0] >= 0x14 && data[0] <= 0x17 }
