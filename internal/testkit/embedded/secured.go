package embedded

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strings"
	"time"

	"vigil/internal/testkit/faultproxy"
)

const (
	// infoLimit is the maximum size of INFO, in bytes.
	infoLimit = 64 << 10
	// handshakeTimeout is the timeout of a TLS handshake.
	handshakeTimeout = 10 * time.Second
	// relayBuffer is the maximum size of one read from a client, in bytes.
	relayBuffer = 16 << 10
)

var errNoInfo = errors.New("the broker does not begin with INFO")

// Secured returns a function for faultproxy.Config.Serve that adds TLS. It is for brokers such as
// nats-server, which have no TLS on in-process connections.
func Secured(cfg *tls.Config) func(faultproxy.Backend, *faultproxy.ClientConn) error {
	return func(b faultproxy.Backend, client *faultproxy.ClientConn) error {
		broker, err := b.InProcessConn()
		if err != nil {
			return err
		}
		client.Go(func() { serveTLS(client, broker, cfg) })
		return nil
	}
}

// serveTLS forwards data between one client and the broker until one of them closes.
func serveTLS(client *faultproxy.ClientConn, broker net.Conn, cfg *tls.Config) {
	defer client.Close()
	defer broker.Close()
	decrypted, err := handshake(client, broker, cfg)
	if err != nil {
		return
	}
	done := make(chan struct{})
	// This goroutine ends when the connections are closed. serveTLS waits for it.
	go func() {
		defer close(done)
		_, _ = io.Copy(decrypted, broker)
		_ = client.Close()
	}()
	relay(broker, decrypted)
	_ = broker.Close()
	<-done
}

// relay forwards the client's decrypted data to the broker. ClientConn.Within requires that the data of a
// read is processed before the next read. So relay waits for the broker with an empty write: on a pipe,
// this write returns when the broker reads again.
func relay(broker, decrypted net.Conn) {
	buf := make([]byte, relayBuffer)
	for {
		n, err := decrypted.Read(buf)
		if n > 0 {
			if _, err := broker.Write(buf[:n]); err != nil {
				return
			}
			if _, err := broker.Write(nil); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// handshake forwards the broker's INFO with tls_required set, and does the TLS handshake with the client.
// It returns the decrypted connection.
func handshake(client *faultproxy.ClientConn, broker net.Conn, cfg *tls.Config) (net.Conn, error) {
	line, err := readInfo(broker)
	if err != nil {
		return nil, err
	}
	if line, err = requireTLS(line); err != nil {
		return nil, err
	}
	if _, err := client.Write(line); err != nil {
		return nil, err
	}
	conn := tls.Server(client, cfg)
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return client.Within(conn), nil
}

// readInfo reads the INFO line.
func readInfo(backend net.Conn) ([]byte, error) {
	var line []byte
	one := make([]byte, 1) // a larger read could take bytes of the next line
	for len(line) < infoLimit {
		n, err := backend.Read(one)
		if n == 0 && err != nil {
			return nil, err
		}
		if line = append(line, one[:n]...); line[len(line)-1] == '\n' {
			return line, nil
		}
	}
	return nil, errNoInfo
}

// requireTLS returns the same INFO with tls_required set.
func requireTLS(line []byte) ([]byte, error) {
	text, ok := strings.CutPrefix(string(line), "INFO ")
	if !ok {
		return nil, errNoInfo
	}
	var info map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &info); err != nil || info == nil {
		return nil, errNoInfo
	}
	info["tls_required"] = json.RawMessage("true")
	arg, err := json.Marshal(info)
	if err != nil {
		return nil, err
	}
	return append(append([]byte("INFO "), arg...), "\r\n"...), nil
}
