package consumer

import (
	"math/rand/v2"
	"strconv"
	"testing"
)

func TestDecimalWriter(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var w decimalWriter
	for range 1000 {
		first := random.Uint64() >> random.IntN(65)
		for _, n := range []uint64{first, first, first + 1, first - 1, first + 99} {
			if got, want := string(w.append([]byte("."), n)), "."+strconv.FormatUint(n, 10); got != want {
				t.Fatalf("%s, want %s", got, want)
			}
		}
	}
}
