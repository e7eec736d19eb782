package faultproxy

// chanLock is a lock that may be held during a wait. It is not a mutex, because the fake clock of
// testing/synctest stops while a goroutine waits for a mutex. Sending to the channel takes the lock, so a
// select can do that, too.
type chanLock chan struct{}

func newChanLock() chanLock { return make(chanLock, 1) }

func (l chanLock) lock()   { l <- struct{}{} }
func (l chanLock) unlock() { <-l }
