package guard

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
)

// requestKind is the part of a request's subject that names its purpose.
type requestKind string

const (
	consumerInfo   requestKind = "CONSUMER.INFO."
	consumerDelete requestKind = "CONSUMER.DELETE."
	streamInfo     requestKind = "STREAM.INFO."
)

// ownRequest is a request of the guard to JetStream. lastName is the last token of its subject.
type ownRequest struct {
	kind     requestKind
	lastName string
}

// ownRequestOf returns the request with this subject, which deletes a consumer or asks for a stream.
func ownRequestOf(subject string) ownRequest {
	_, lastName, _ := strings.CutLast(subject, ".")
	if strings.HasSuffix(subject, string(streamInfo)+lastName) {
		return ownRequest{streamInfo, lastName}
	}
	return ownRequest{consumerDelete, lastName}
}

// isRefusedBy reports whether err is the server's denial of r. That quotes the subject, but without a domain.
func (r ownRequest) isRefusedBy(err error) bool {
	text := err.Error()
	return strings.Contains(text, "."+string(r.kind)) && strings.Contains(text, "."+r.lastName+`"`)
}

// ownRequests hides from the program that its login may not make the guard's requests. Its readers do not need those
// permissions. Only a handler that runs before the denial's turn can still see it in Conn.LastError.
type ownRequests struct {
	earlier atomic.Pointer[error] // the program's own Conn.LastError, which a denial overwrites

	mu sync.Mutex

	// Guarded by mu.
	open   map[ownRequest]bool  // without an answer or a denial; a slow handler can delay that for any time
	denied map[requestKind]bool // the guard sends these no more
}

func (o *ownRequests) isDenied(kind requestKind) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.denied[kind]
}

// begin is called before a request.
func (o *ownRequests) begin(nc *nats.Conn, r ownRequest) {
	before, last := o.earlier.Load(), nc.LastError()
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, isOwn := o.refusedByLocked(last); !isOwn {
		o.earlier.CompareAndSwap(before, &last) // unless recordError has a later one
	}
	if o.open == nil {
		o.open, o.denied = make(map[ownRequest]bool), make(map[requestKind]bool)
	}
	o.open[r] = true
}

// end is called when no denial of r can follow.
func (o *ownRequests) end(r ownRequest) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.open, r)
}

func (o *ownRequests) refusedByLocked(err error) (_ ownRequest, isOwn bool) {
	if errors.Is(err, nats.ErrPermissionViolation) {
		for r := range o.open {
			if r.isRefusedBy(err) {
				return r, true
			}
		}
	}
	return ownRequest{}, false
}

// recordError reports whether err is the denial of an open request. Conn.LastError then returns the program's own error again.
func (o *ownRequests) recordError(nc *nats.Conn, err error) (isOwn bool) {
	o.mu.Lock()
	r, isOwn := o.refusedByLocked(err)
	if isOwn {
		o.denied[r.kind] = true
	}
	o.mu.Unlock()
	if !isOwn {
		o.earlier.Store(&err)
		return false
	}
	natsprivate.ReplaceError(nc, err, *o.earlier.Load())
	o.end(r) // the program may make the same request, and must then get its denial
	return true
}
