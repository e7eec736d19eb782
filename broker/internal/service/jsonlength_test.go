package service

import (
	"encoding/json"
	"testing"
	"unicode/utf8"
)

func TestJSONLength(t *testing.T) {
	texts := []string{"", "orders.>", "größe 日本 \U0001f600", "\u2028\u2029\ufffd", "\xe2\x80"}
	for b := range 256 {
		texts = append(texts, string([]byte{byte(b)}))
	}
	for _, text := range texts {
		encoded, _ := json.Marshal(text)
		got, written := JSONLength(text), len(encoded)-len(`""`)
		if got < written || got > written && utf8.ValidString(text) {
			t.Errorf("%s: got the length %d", encoded, got)
		}
	}
}
