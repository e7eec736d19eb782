package liveness

//vigil:pure

import "time"

// upload follows the data that was sent before an unanswered PING. The server cannot answer until it has read that data.
type upload struct {
	// The values at the last step.
	acked, ackedPlusWindow int64
	delivered              int
	pingWasUnacked         bool

	ackedAt   time.Time // when acked last changed
	isReading bool      // the server has read since ackedAt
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
		u.isReading = false
	}
	u.isReading = u.isReading || hasRead
	// While a segment is missing, the server has nothing to read, and its kernel acknowledges only the later ones. That
	// counts if the server was reading before. So a stopped server is detected at most one such repair later.
	isRepairing := u.isReading && f.TCP.Delivered > u.delivered

	isUnacked := f.Unanswered > 0 && acked < f.OldestEnd
	pingStillWaits := isUnacked && u.pingWasUnacked

	u.acked = acked
	u.ackedPlusWindow = ackedPlusWindow
	u.delivered = f.TCP.Delivered
	u.pingWasUnacked = isUnacked
	return pingStillWaits && (hasRead || isRepairing)
}
