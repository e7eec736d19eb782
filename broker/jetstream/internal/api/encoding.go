package api

//vigil:pure

import "encoding/json"

// Encode returns a value as JSON. The caller must have checked the times of clients, see checkTime.
func Encode(c any) []byte {
	text, err := json.Marshal(c)
	if err != nil {
		panic(err)
	}
	return text
}

// Quote returns s as a JSON string.
func Quote(s string) string {
	quoted, _ := json.Marshal(s) // a string can always be encoded
	return string(quoted)
}

// EncodedJSON is a long answer in parts, which is sent as it is. Package json would read all of it
// again.
type EncodedJSON [][]byte

// JsonList has the elements of an array or object. It is in parts, so that it grows without a copy.
type JsonList [][]byte

// jsonPart is the approximate length of a part, in bytes.
const jsonPart = 32 << 10

// Next starts an element, and returns the part to which the caller must append it.
func (l *JsonList) Next() *[]byte {
	if len(*l) == 0 {
		*l = JsonList{nil}
		return &(*l)[0]
	}
	if len((*l)[len(*l)-1]) >= jsonPart {
		*l = append(*l, make([]byte, 0, jsonPart+jsonPart/8))
	}
	part := &(*l)[len(*l)-1]
	*part = append(*part, ',')
	return part
}

// AppendTo appends the list between two texts, unless it is empty.
func (l JsonList) AppendTo(parts EncodedJSON, before, after string) EncodedJSON {
	if len(l) == 0 {
		return parts
	}
	return append(append(append(parts, []byte(before)), l...), []byte(after))
}
