package liveness

//vigil:pure

import "time"

// upload follows the data that was sent before an unanswered PING. The server cannot answer until it has read that data.
type upload struct {
	// The values at the last step.
	acked, ackedPlusWindow int64
	delivered              int
	pingWasUnacked         bool

	ackedAt      time.Time // when acked last changed
	serverUnread int64     // bytes acknowledged since the server last read, except while a segment was missing
}

// maxServerUnread is the most that upload.serverUnread can be for a server that reads. Its kernel may acknowledge a few segments before
// the program has read them, and it rounds the window.
const maxServerUnread = 8 << 10

// ServerBuffer is what the acknowledgements show about the server's receive buffer.
type ServerBuffer struct {
	Window int64 // how many more bytes it accepts, 0 if unknown
	HasGap bool  // it has segments that wait for a missing one
}

// step reports whether the upload has made progress since the last step.
func (u *upload) step(f *Facts) (hasProgress bool) {
	acked := f.Sent
	ackedPlusWindow := f.Sent
	if f.TCP.Known {
		acked = f.TCP.Acked
		ackedPlusWindow = f.TCP.Acked + f.Window
	}
	// The server's kernel also acknowledges data if the server's process is stopped. But then the receive window shrinks
	// by the same amount, and the sum of acknowledged bytes and window does not grow. So the sum must have grown, by at
	// least half of the newly acknowledged bytes.
	growth := ackedPlusWindow - u.ackedPlusWindow
	hasRead := growth > 0 && 2*growth >= acked-u.acked
	if acked != u.acked {
		u.ackedAt = f.Now
	}
	switch {
	case hasRead:
		u.serverUnread = 0
	case !f.HasGap: // the segments after a gap fill the buffer, so the window does not show whether the server reads
		u.serverUnread += acked - u.acked
	}
	// While a segment is missing, the server has nothing to read, and its kernel acknowledges only the later ones. That
	// counts if the server was reading before. So a stopped server is detected only after that repair.
	isRepairing := f.HasGap && u.serverUnread <= maxServerUnread && f.TCP.Delivered > u.delivered

	isUnacked := f.Unanswered > 0 && acked < f.OldestEnd
	pingStillWaits := isUnacked && u.pingWasUnacked
	// nats.go's reader can wait seconds for the lock that an upload holds. The PONG may have arrived meanwhile.
	pongMayWait := f.Writing && !f.Reading

	u.acked = acked
	u.ackedPlusWindow = ackedPlusWindow
	u.delivered = f.TCP.Delivered
	u.pingWasUnacked = isUnacked
	return (pingStillWaits || pongMayWait) && (hasRead || isRepairing)
}
