package takeback

//vigil:pure

import "errors"

// counts are the kernel's counts of unsent bytes around two disconnects of a socket.
//
// A count before the disconnect is too high if an acknowledgement arrives just after it, because the kernel then sends more.
// So only later counts are safe. But each disconnect adds the peer's largest window plus 2 to the count, and the second
// one shows how much that is. That is in no manual: see tcp_disconnect in Linux's net/ipv4/tcp.c, from 2.6 on.
type counts struct{ before, afterFirst, afterSecond int32 }

var errOtherKernel = errors.New("this kernel does not count a closed socket's data as expected")

// unsent returns how many bytes had not left at the first disconnect. writtenSince is how many the socket may have accepted
// after the count before. If the counts do not fit the formula, unsent returns an error, so that nothing is sent twice.
func (c counts) unsent(writtenSince int64) (int64, error) {
	step := c.afterSecond - c.afterFirst
	unsent := int64(c.afterFirst - step)
	hasKeptWindow := step > 2
	if !hasKeptWindow || unsent < 0 || unsent > int64(c.before)+writtenSince {
		return 0, errOtherKernel
	}
	return unsent, nil
}
