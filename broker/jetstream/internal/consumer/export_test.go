package consumer

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"

	"vigil/broker/internal/archive"
)

// After a restore, a later message can have the lower number of a delivery.
func TestBackupKeepsDeliveriesInAnyOrder(t *testing.T) {
	r := newRig(t, `"ack_policy":"all"`, 4)
	r.fetch(4)
	r.unacked.add(4, delivery{consumerSeq: 1, deliveries: 7})
	b, w := r.BeginExport(time.Time{}), archive.NewWriter([]byte("{}"), r.env.Clock.Now)
	done := b.Write(w, r.env.Meter.Step())
	if !done {
		t.Fatal("a small consumer needs several steps")
	}
	w.End()
	if content, err := io.ReadAll(s2.NewReader(bytes.NewReader(w.Take(w.Len())))); err != nil || !bytes.Contains(content, []byte(`"4":6`)) {
		t.Errorf("%q, %v; want 6 redeliveries of message 4", content, err)
	}
}
