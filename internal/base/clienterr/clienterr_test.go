package clienterr

import (
	"errors"
	"fmt"
	"testing"
)

func TestClientErrorsMatchConnectionErrors(t *testing.T) {
	closed, full := New("closed"), New("full")
	a, b := For("a", closed), For("b", closed)
	if a.Error() != "a: closed" || closed.Error() != "closed" {
		t.Errorf("texts %q and %q", a, closed)
	}
	for _, pair := range [][2]error{{a, b}, {b, a}, {a, closed}, {closed, a}, {fmt.Errorf("x: %w", a), b}} {
		if !errors.Is(pair[0], pair[1]) {
			t.Errorf("%q is not %q", pair[0], pair[1])
		}
	}
	if errors.Is(a, full) || errors.Is(a, For("a", full)) || errors.Is(a, errors.New("a: closed")) {
		t.Error("another error is treated as the same")
	}
}

func TestNameAppearsOnce(t *testing.T) {
	closed := For("a", New("closed"))
	for want, err := range map[string]error{
		"a: request: closed":     Doing("a", "request", closed),
		"a: request: b: closed":  Doing("a", "request", For("b", New("closed"))),
		"a: request: x: a: late": Doing("a", "request", errors.New("x: a: late")),
	} {
		if err.Error() != want {
			t.Errorf("%q, want %q", err, want)
		}
	}
	if !errors.Is(Doing("a", "request", closed), closed) {
		t.Error("the reason is lost")
	}
}
