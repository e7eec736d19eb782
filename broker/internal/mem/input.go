package mem

// Input is a client's read buffer. It belongs to the client's read loop. Between
// reads, it keeps only an operation that has not arrived completely. So an idle client
// usually needs no buffer.
type Input struct {
	// buf is the data that was read and not parsed yet.
	buf []byte
	// memory counts the client's memory for the memory budget. counted is how much of it
	// is for buf: the capacity of buf while buf keeps an incomplete operation, and
	// otherwise 0.
	memory  *Account
	counted int
}

// updateMemory updates the client's part of the memory budget. It is called after every
// parsed read, and costs little if nothing has changed.
func (in *Input) updateMemory() {
	held := 0
	if len(in.buf) > 0 {
		held = cap(in.buf)
	}
	if held != in.counted {
		in.memory.Charge(held - in.counted)
		in.counted = held
	}
}

// Space returns the free part of the buffer for the next read: at least size/2 bytes, and
// at most MaxRead. size must be a power of two.
func (in *Input) Space(size int) []byte {
	if cap(in.buf)-len(in.buf) < size/2 {
		in.move(max(size, 2*len(in.buf)))
	}
	return in.buf[len(in.buf):min(cap(in.buf), len(in.buf)+MaxRead)]
}

// Shrink replaces a buffer that is much larger than the unparsed data with a smaller one.
// It keeps a buffer of up to four times the size of the data. Without this margin, Space
// and Shrink would copy a large message again and again while it arrives.
func (in *Input) Shrink() {
	if cap(in.buf) > max(MinBuffer, 4*len(in.buf)) {
		in.move(len(in.buf))
	}
	in.updateMemory()
}

// Release drops the unparsed data and frees the buffer.
func (in *Input) Release() {
	in.move(0)
	in.updateMemory()
}

// move copies the unparsed data to a new buffer with a capacity of at least size. With
// size 0, the data is dropped and there is no buffer afterwards.
func (in *Input) move(size int) {
	old := in.buf
	in.buf = nil
	if size > 0 {
		in.buf = append(Get(size), old...)
	}
	Put(old)
}

// Received adds n bytes to the unparsed data, after a read has written them to the slice
// that Space returned.
func (in *Input) Received(n int) { in.buf = in.buf[:len(in.buf)+n] }

// Consumed removes the first n bytes, which were parsed.
func (in *Input) Consumed(n int) {
	in.remove(n)
	in.updateMemory()
}

// ConsumeAndShrink is like Consumed followed by Shrink, but counts only the smaller buffer. If the
// large one counted even for a moment, a client could be evicted for a rest of a few bytes.
func (in *Input) ConsumeAndShrink(n int) {
	in.remove(n)
	in.Shrink()
}

// remove removes the first n bytes.
func (in *Input) remove(n int) {
	rest := copy(in.buf, in.buf[n:])
	in.buf = in.buf[:rest]
}

// NewInput returns an empty read buffer whose memory counts for an account.
func NewInput(account *Account) Input { return Input{memory: account} }

// Unparsed returns the data that was read and not consumed yet.
func (in *Input) Unparsed() []byte { return in.buf }
