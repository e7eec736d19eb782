package output

import "testing"

func TestMoveEnd(t *testing.T) {
	for _, c := range []struct {
		from, to         string
		offset           int
		wantFrom, wantTo string
	}{
		{"abc", "", 0, "", "abc"},
		{"abc", "x", 0, "", "xabc"},
		{"abc", "", 1, "a", "bc"},
		{"abc", "x", 2, "ab", "xc"},
		{"abc", "x", 3, "abc", "x"},
		{"", "x", 0, "", "x"},
	} {
		from, to := []byte(c.from), []byte(c.to)
		MoveEnd(&from, c.offset, &to)
		from = append(from, "!!"...) // the buffers must share no memory
		if string(from) != c.wantFrom+"!!" || string(to) != c.wantTo {
			t.Errorf("%+v: got %q and %q", c, from, to)
		}
	}
}

func TestMoveEndKeepsNoLargeBuffer(t *testing.T) {
	from, to := make([]byte, 2*Enough+1), []byte("x")
	MoveEnd(&from, 0, &to)
	if cap(from) > 0 {
		t.Errorf("the empty buffer keeps %d bytes", cap(from))
	}
}

func TestMoveEndAllocatesNothing(t *testing.T) {
	var from, to []byte
	allocations := testing.AllocsPerRun(100, func() {
		for _, offset := range []int{0, 0, 1} {
			from = append(from, "abc"...)
			MoveEnd(&from, offset, &to)
		}
		from, to = from[:0], to[:0]
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}
