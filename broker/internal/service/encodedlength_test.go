package service

import (
	"encoding/json"
	"math/rand"
	"net/netip"
	"reflect"
	"testing"
	"testing/quick"
	"time"
)

// randomize sets about two thirds of the fields in v. The others stay zero.
func randomize(v reflect.Value, r *rand.Rand) {
	switch t := v.Type(); {
	case !v.CanSet() || r.Intn(3) == 0:
	case t == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(r.Int63n(1<<32), 123456789*r.Int63n(2)).In(time.FixedZone("", 3600*r.Intn(2)))))
	case t == reflect.TypeFor[any]():
		v.Set(reflect.ValueOf([]any{nil, "<\u2028\n", netip.IPv6Loopback(), json.RawMessage("[ 1 ]"), &Cluster{}}[:r.Intn(6)]))
	case t.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			randomize(field, r)
		}
	case t.Kind() == reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		randomize(v.Elem(), r)
	case t.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(t, r.Intn(4), 3))
		for i := range v.Len() {
			randomize(v.Index(i), r)
		}
	default:
		if value, ok := quick.Value(t, r); ok {
			v.Set(value)
		}
	}
}

func TestEncodedLengthIsThatOfMarshal(t *testing.T) {
	for seed := range int64(2000) {
		var value struct {
			*StreamReport
			StreamLimits
			Metadata map[string]string
			List     []string
			Data     []byte
			Rate     float64
			Until    time.Time `json:",omitzero"`
			Quoted   struct {
				N int `json:",string"`
			}
		}
		randomize(reflect.ValueOf(&value).Elem(), rand.New(rand.NewSource(seed)))
		text, err := json.Marshal(&value)
		if got := EncodedLength(&value); err != nil || got != int64(len(text)) {
			t.Fatalf("seed %d: got %d, want %d for %s (%v)", seed, got, len(text), text, err)
		}
	}
}

func TestEncodedLengthBoundsInvalidUTF8(t *testing.T) {
	value := []map[string]string{{"\xe2\x80": "<\xff\n"}}
	text, err := json.Marshal(value)
	if got := EncodedLength(value); err != nil || got < int64(len(text)) {
		t.Errorf("got %d, want at least %d for %s (%v)", got, len(text), text, err)
	}
}
