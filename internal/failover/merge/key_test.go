package merge

import "testing"

func TestKeyOfParsed(t *testing.T) {
	type header = map[string][]string
	key := func(h header) Key { return KeyOfParsed("a", "b", h, []byte("c")) }
	keys := map[Key]bool{}
	for i, k := range []Key{
		key(nil), KeyOfParsed("b", "a", nil, []byte("c")), KeyOfParsed("a", "", nil, []byte("c")), KeyOfParsed("a", "b", nil, nil),
		key(header{"A": {"1"}, "B": {"2"}}), key(header{"A": {"2"}, "B": {"1"}}), key(header{"1": {"A"}, "B": {"2"}}),
		key(header{"A": {"1", "2"}}), key(header{"A": {"2", "1"}}), key(header{"A": {"12"}}),
	} {
		if keys[k] {
			t.Errorf("message %d has the key of an earlier one", i)
		}
		keys[k] = true
	}
	if key(header{"A": {"1"}, "B": {"2"}, "Nats-Trace-Hop": {"1"}}) != key(header{"B": {"2"}, "A": {"1"}}) {
		t.Error("the copies of a traced message have different keys")
	}
}
