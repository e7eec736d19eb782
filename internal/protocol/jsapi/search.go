package jsapi

//vigil:pure

import (
	"cmp"
	"encoding/json"
	"errors"
)

// Ask sends one request to the JetStream API, and returns the answer.
type Ask func(subject string, body []byte) ([]byte, error)

// ErrNotListed means that the API has answered, and that none of its streams holds a subject.
var ErrNotListed = errors.New("no stream is listed for the subject")

// NamesRequest returns the request to StreamNames for the streams of a subject. Fewer users may request StreamList.
func NamesRequest(subject string) []byte {
	request, _ := json.Marshal(map[string]string{"subject": subject}) // strings cause no error
	return request
}

// FindStream returns the name of the stream that holds a subject without wildcards, or ErrNotListed.
func (ask Ask) FindStream(subject string) (name string, err error) {
	answer, err := ask(StreamNames, NamesRequest(subject))
	if err != nil {
		return "", err
	}
	var names Names
	if err := Decode(answer, &names); err != nil || len(names.Streams) == 0 {
		return "", cmp.Or(err, ErrNotListed)
	}
	return names.Streams[0], nil // the subjects of streams do not overlap
}

// ListForHint returns the list for SubjectsHint, or nil. It asks once, and not if the answer may cross a leaf
// connection: a long list would close that.
func (ask Ask) ListForHint(mayBeFar bool) (list []byte) {
	if !mayBeFar {
		list, _ = ask(StreamList, nil) // the error then lacks the hint
	}
	return list
}
