//go:build !linux

package broker

// sharedOutput is output that several clients get. sharedoutput_linux.go describes these functions.
type sharedOutput struct{ buf []byte }

func newSharedOutput(b []byte, _ int) sharedOutput            { return sharedOutput{buf: b} }
func (o *sharedOutput) tryWrite(conn outputConn) (int, error) { return conn.tryWrite(o.buf) }
func (o *sharedOutput) close()                                {}
