package clienterr

import "errors"

// ErrAwaitsQueued is the Err of an EventRetrying that follows no failed attempt. The old connection has survived a
// network outage, and TCP needs time to deliver its messages.
var ErrAwaitsQueued = errors.New("the server is back, and the client waits for the messages of the outage")
