package readers

//vigil:pure

import (
	"bytes"
	"strconv"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

// verb is the part of a request's subject between the prefix of the API and the name of the stream.
type verb string

const (
	pullVerb         verb = "CONSUMER.MSG.NEXT."
	createVerb       verb = "CONSUMER.CREATE."
	deleteVerb       verb = "CONSUMER.DELETE."
	deleteStreamVerb verb = "STREAM.DELETE."
	streamInfoVerb   verb = "STREAM.INFO."
)

// streamID identifies a stream. api is the prefix of its API, such as "$JS.API." or "$JS.hub.API.".
type streamID struct{ api, name string }

// subject returns the subject of a request. consumer may be empty.
func (s streamID) subject(v verb, consumer string) string {
	if consumer == "" {
		return s.api + string(v) + s.name
	}
	return s.api + string(v) + s.name + "." + consumer
}

// request is the subject of a request that concerns a reader. Its slices point into that subject.
type request struct {
	verb                  verb
	api, stream, consumer []byte
}

func (r request) streamID() streamID { return streamID{string(r.api), string(r.stream)} }

func parseRequest(subject []byte) (r request, ok bool) {
	_, rest, _ := bytes.Cut(subject, []byte(".API."))
	for _, v := range [...]verb{pullVerb, createVerb, deleteVerb, deleteStreamVerb} {
		if names, ok := bytes.CutPrefix(rest, []byte(v)); ok {
			r.verb, r.api = v, subject[:len(subject)-len(rest)]
			r.stream, names, _ = bytes.Cut(names, []byte("."))
			r.consumer, _, _ = bytes.Cut(names, []byte("."))
			return r, true
		}
	}
	return r, false
}

// MayConcern reports whether a message to this subject may be a request to JetStream's API. It is cheap enough for each
// message. The prefix of an import usually begins with "JS.". Bytes after the subject do no harm.
func MayConcern(subject []byte) bool {
	if len(subject) > 0 && subject[0] == '$' {
		subject = subject[1:]
	}
	return len(subject) > len("JS.ACK.") && string(subject[:3]) == "JS." && string(subject[3:7]) != "ACK."
}

// parsePull reads the body of a pull request. A worker sends one for each job, so a JSON decoder would be too slow.
func parsePull(op *wire.Op) jsapi.Pull {
	body := op.Payload()
	return jsapi.Pull{
		Batch:     int(min(numberAfter(body, `"batch"`), 1<<30)),
		MaxBytes:  int(min(numberAfter(body, `"max_bytes"`), 1<<30)),
		Expires:   time.Duration(numberAfter(body, `"expires"`)),
		Heartbeat: time.Duration(numberAfter(body, `"idle_heartbeat"`)),
	}
}

// numberAfter returns the value of a key in a flat JSON object, or 0. It limits the value, so that sums cannot overflow.
func numberAfter(body []byte, key string) int64 {
	_, rest, _ := bytes.Cut(body, []byte(key))
	rest = bytes.TrimLeft(rest, ": ")
	digits := len(rest) - len(bytes.TrimLeft(rest, "0123456789"))
	if digits == 0 {
		return 0
	}
	n, _ := strconv.ParseInt(string(rest[:digits]), 10, 64)
	return min(n, 1<<60)
}
