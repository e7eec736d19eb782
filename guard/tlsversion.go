package guard

import (
	"crypto/tls"
	"reflect"

	"github.com/nats-io/nats.go"
)

// tlsVersion returns the version of TLS that nc uses, such as "TLS 1.3". It returns "" for plain text, and if a
// release of nats.go has other fields.
//
// nats.Conn.TLSConnectionState reads the connection's status without the lock. That is a data race if the connection
// is lost or closed at the same time. So tlsVersion takes the lock and reads the field itself.
func tlsVersion(nc *nats.Conn) string {
	mu, transport := privateLock(nc, "mu"), reflect.ValueOf(nc).Elem().FieldByName("conn")
	if mu == nil || transport.Kind() != reflect.Interface {
		return ""
	}
	mu.RLock()
	transport = transport.Elem()
	mu.RUnlock()
	if !transport.IsValid() || transport.Type() != reflect.TypeFor[*tls.Conn]() {
		return ""
	}
	state := (*tls.Conn)(transport.UnsafePointer()).ConnectionState()
	if !state.HandshakeComplete {
		return ""
	}
	return tls.VersionName(state.Version)
}
