package transport

import (
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"
)

// The take-over is before SetConn, so its Close cannot keep nats.go's buffer. A later Close can come from a further
// connection with the same options. It lacks the lock of that buffer, and must not read it.
func TestCloseAfterATakeOverIgnoresTheBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		previous := loggedIn(t, &nats.Options{AllowReconnect: true})
		next := New(endOnlyOwner{}, previous.client, Dialled{Conn: previous.Conn})
		next.TakeOverLocked(previous)
		previous.client.SetConn(connWithBuffer("PUB a 1\r\nx\r\n"))
		previous.Close()
		if unsent := previous.unsent(); len(unsent) > 0 {
			t.Errorf("Close has copied %q", unsent)
		}
	})
}

// connWithBuffer returns a nats.Conn without goroutines, whose write buffer has text.
func connWithBuffer(text string) *nats.Conn {
	settable := func(pointer reflect.Value, name string) reflect.Value {
		f := pointer.Elem().FieldByName(name)
		return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
	}
	nc := new(nats.Conn)
	writer := settable(reflect.ValueOf(nc), "bw")
	writer.Set(reflect.New(writer.Type().Elem()))
	settable(writer, "bufs").SetBytes([]byte(text))
	return nc
}
