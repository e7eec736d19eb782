package jetstream

//vigil:pure

import "encoding/json"

// encodeConfig returns a value as JSON. The caller must have checked the times of clients, see checkTime.
func encodeConfig(c any) []byte {
	text, err := json.Marshal(c)
	if err != nil {
		panic(err)
	}
	return text
}

// quote returns s as a JSON string.
func quote(s string) string {
	quoted, _ := json.Marshal(s) // a string can always be encoded
	return string(quoted)
}

// encodedJSON is a long answer in parts, which is sent as it is. Package json would read all of it
// again.
type encodedJSON [][]byte

// jsonList has the elements of an array or object. It is in parts, so that it grows without a copy.
type jsonList [][]byte

// jsonPart is the approximate length of a part, in bytes.
const jsonPart = 32 << 10

// next starts an element, and returns the part to which the caller must append it.
func (l *jsonList) next() *[]byte {
	if len(*l) == 0 {
		*l = jsonList{nil}
		return &(*l)[0]
	}
	if len((*l)[len(*l)-1]) >= jsonPart {
		*l = append(*l, make([]byte, 0, jsonPart+jsonPart/8))
	}
	part := &(*l)[len(*l)-1]
	*part = append(*part, ',')
	return part
}

// appendTo appends the list between two texts, unless it is empty.
func (l jsonList) appendTo(parts encodedJSON, before, after string) encodedJSON {
	if len(l) == 0 {
		return parts
	}
	return append(append(append(parts, []byte(before)), l...), []byte(after))
}
