package guard

import (
	"bytes"
	"reflect"

	"github.com/nats-io/nats.go"
)

// nats.go collects published messages in a buffer, and writes them a moment later. If it loses the connection before
// that, it drops them. The guard keeps them for the next connection. There is no method of nats.go for this, so the
// guard reads the buffer by reflection. If a release of nats.go has no such field, unflushed returns nil, and
// TestUnflushed fails.

// unflushed returns a copy of nats.go's write buffer. nats.go's lock must be held.
func unflushed(nc *nats.Conn) []byte {
	bufs := unflushedField(nc)
	if !bufs.IsValid() || bufs.Type() != reflect.TypeFor[[]byte]() {
		return nil
	}
	return bytes.Clone(bufs.Bytes())
}

func unflushedField(nc *nats.Conn) (bufs reflect.Value) {
	writer := reflect.ValueOf(nc).Elem().FieldByName("bw")
	if writer.Kind() == reflect.Pointer && !writer.IsNil() {
		return writer.Elem().FieldByName("bufs")
	}
	return reflect.Value{}
}

// keepUnflushed adds the buffered messages to the held ones. Close calls it: nats.go holds its lock then.
func (c *conn) keepUnflushed() {
	if c.partlyWritten.Swap(false) { // nats.go closes the connection because of this write, and the buffer still has its data
		return
	}
	c.guard.mu.Lock()
	nc, closed := c.guard.nc, c.guard.isClosed() // after the program's Close, nats.go does not hold its lock
	c.guard.mu.Unlock()
	if nc == nil || closed || !c.plain.Load() || c.guard.hooks.options.ReconnectBufSize < 0 || c.keptUnflushed.Swap(true) {
		return
	}
	c.held.add(unflushed(nc), 0)
}
