package control

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"vigil/internal/testkit/faultproxy"
)

// request is a parsed request. It has a field for each key that the body or query of any operation may
// contain. keyInfos describes these keys.
type request struct {
	Client         string    `json:"client"`
	Connection     uint64    `json:"connection"`
	Direction      direction `json:"direction"`
	Delay          duration  `json:"delay"`
	BytesPerSecond int       `json:"bytes_per_second"`
	Bytes          int64     `json:"bytes"`
	Subject        string    `json:"subject"`
	Data           string    `json:"data"`
	Count          int       `json:"count"`
	Within         duration  `json:"within"`
	Quiet          duration  `json:"quiet"`
	IDs            []int     `json:"ids"`
}

// keyInfo describes a key for the OpenAPI file and for error messages.
type keyInfo struct {
	kind, about string // the type in JSON, and the description
	example     any
}

// keyInfos describes all keys.
var keyInfos = map[string]keyInfo{
	"client":           {"string", "the client's name in CONNECT; without this key, all clients", "orders"},
	"connection":       {"integer", "the client_id in the connection's INFO", 7},
	"direction":        {"string", "to_broker, from_broker or both, which is the default", "both"},
	"delay":            {"string", "the added delay in each direction, such as 50ms; 0s removes it", "50ms"},
	"bytes_per_second": {"integer", "the limit for each connection; 0 removes it", 10000},
	"bytes":            {"integer", "how many more bytes the client gets before its connection is closed", 25},
	"subject":          {"string", "a subject; for await and missed also with wildcards", "orders.1"},
	"data":             {"string", "the payload", "hello"},
	"count":            {"integer", "the number of subscriptions; 1 by default", 1},
	"within":           {"string", "the timeout, such as 5s; 30s by default, 10m at most", "5s"},
	"quiet":            {"string", "the length of the pause; 100ms by default", "100ms"},
	"ids":              {"array", "the numbers of the messages that the client under test got", []int{1, 2, 3}},
}

// direction is a faultproxy.Direction in JSON.
type direction faultproxy.Direction

func (d *direction) UnmarshalJSON(text []byte) error {
	known := map[string]faultproxy.Direction{"to_broker": faultproxy.ToBroker, "from_broker": faultproxy.FromBroker, "both": faultproxy.Both}
	var name string
	if err := json.Unmarshal(text, &name); err != nil {
		return err
	}
	found, ok := known[name]
	if !ok {
		return fmt.Errorf("direction %q: want to_broker, from_broker or both", name)
	}
	*d = direction(found)
	return nil
}

// duration is a time.Duration in JSON: a string such as "1.5s".
type duration time.Duration

func (s *duration) UnmarshalJSON(text []byte) error {
	var written string
	if err := json.Unmarshal(text, &written); err != nil {
		return err
	}
	joined := strings.Join(strings.Fields(written), "") // accept 5 s, too
	if _, err := strconv.ParseFloat(joined, 64); err == nil && joined != "0" {
		return fmt.Errorf("duration %q: has no unit: want %ss or %sms", written, joined, joined)
	}
	d, err := time.ParseDuration(joined)
	if err != nil || d < 0 || d > maxDuration {
		return fmt.Errorf("duration %q: want one such as 1.5s or 50ms, %v at most", written, maxDuration)
	}
	*s = duration(d)
	return nil
}

const (
	// maxDuration is the maximum for timeouts and delays.
	maxDuration = 10 * time.Minute
	// defaultWithin is the default timeout of waits.
	defaultWithin = 30 * time.Second
	// defaultQuiet is the default of the key quiet, for await/idle.
	defaultQuiet = 100 * time.Millisecond
)

// fieldError is an error about one key of a request.
type fieldError struct {
	field string
	err   error
}

func (e *fieldError) Error() string { return e.err.Error() }
func (e *fieldError) Unwrap() error { return e.err }

func fieldErrorf(field, format string, args ...any) error {
	return &fieldError{field, fmt.Errorf(format, args...)}
}

// withFieldName adds the name of the key that caused err. It returns err unchanged if no key did.
func (r *request) withFieldName(err error) error {
	field := ""
	switch _, isSubjectError := errors.AsType[*faultproxy.SubjectError](err); {
	case isSubjectError:
		field = "subject"
	case errors.Is(err, faultproxy.ErrNoClient) && r.Connection != 0:
		field = "connection"
	case errors.Is(err, faultproxy.ErrNoClient):
		field = "client"
	default:
		return err
	}
	return &fieldError{field, err}
}

// read parses and checks a request.
func (op *operation) read(w http.ResponseWriter, r *http.Request) (*request, error) {
	var values map[string]json.RawMessage // by key
	var err error
	if op.method == http.MethodGet {
		values, err = readQuery(r.URL.Query())
	} else {
		for key := range r.URL.Query() { // the error names only one key
			return nil, fieldErrorf(key, "%q is in the URL: want it in the body, such as %s", key, op.example())
		}
		values, err = op.readBody(http.MaxBytesReader(w, r.Body, maxBody))
	}
	if err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(op.keys, key) {
			return nil, fieldErrorf(key, "unknown key %q: want %s", key, orNone(op.keys))
		}
	}
	for _, key := range op.required {
		if _, ok := values[key]; !ok {
			return nil, fieldErrorf(key, "the key %q is missing: want a request such as %s", key, op.example())
		}
	}
	return decode(values)
}

// readQuery returns the values of a URL query as JSON, by key.
func readQuery(query url.Values) (map[string]json.RawMessage, error) {
	values := make(map[string]json.RawMessage)
	for key, texts := range query {
		value, err := json.Marshal(texts[0])
		if err != nil {
			return nil, err
		}
		values[key] = value
	}
	return values, nil
}

// readBody returns the values in a body, by key. The body may be empty.
func (op *operation) readBody(body io.Reader) (values map[string]json.RawMessage, err error) {
	text, err := io.ReadAll(transform.NewReader(body, unicode.BOMOverride(transform.Nop))) // editors on Windows add a byte order mark
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, fmt.Errorf("the body is too large: want %d MiB at most", maxBody>>20)
	}
	if err != nil {
		return nil, fmt.Errorf("read the body: %w", err)
	}
	text = bytes.TrimSpace(text)
	if len(text) == 0 {
		return nil, nil
	}
	if err := json.Unmarshal(text, &values); err != nil {
		return nil, fmt.Errorf("want a JSON object such as %s: %w", op.example(), err)
	}
	return values, nil
}

// example returns an example of a body: with the required keys or, if there are none, with the first
// optional key.
func (op *operation) example() string {
	switch {
	case len(op.required) > 0:
		return example(op.required...)
	case len(op.keys) > 0:
		return example(op.keys[0])
	}
	return example()
}

// example returns a body with the given keys.
func example(keys ...string) string {
	var parts []string
	for _, key := range keys {
		value, err := json.Marshal(keyInfos[key].example)
		if err != nil {
			panic(err) // examples are strings, numbers and lists of them
		}
		parts = append(parts, fmt.Sprintf("%q: %s", key, value))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// decode converts the values to a request. It decodes each value separately, so that an error can name
// the key of the wrong one.
func decode(values map[string]json.RawMessage) (*request, error) {
	var req request
	for _, key := range slices.Sorted(maps.Keys(values)) {
		text, err := json.Marshal(map[string]json.RawMessage{key: values[key]})
		if err != nil {
			return nil, err
		}
		err = json.Unmarshal(text, &req)
		if _, wrongType := errors.AsType[*json.UnmarshalTypeError](err); wrongType {
			return nil, fieldErrorf(key, "the key %q is %.40s: want the type %s, such as in %s", key, values[key], keyInfos[key].kind, example(key))
		}
		if err != nil {
			return nil, fieldErrorf(key, "the key %q: %w", key, err)
		}
	}
	for key, value := range map[string]int64{"bytes_per_second": int64(req.BytesPerSecond), "bytes": req.Bytes, "count": int64(req.Count)} {
		if value < 0 {
			return nil, fieldErrorf(key, "the key %q is negative: %d", key, value)
		}
	}
	return &req, nil
}

// orNone returns the keys as a list, or "none".
func orNone(keys []string) string {
	if len(keys) == 0 {
		return "none"
	}
	return strings.Join(keys, ", ")
}
