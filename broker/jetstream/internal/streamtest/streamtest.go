// Package streamtest has the helpers that the tests of the service and of the engine share. Only tests import it.
package streamtest

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"flag"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go"

	"vigil/broker/internal/archive"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// EntriesOf returns an archive that is not compressed.
func EntriesOf(t testing.TB, state string, write func(*archive.Writer)) []byte {
	w := archive.NewWriter([]byte(state), 1)
	write(w)
	w.End()
	content, err := io.ReadAll(s2.NewReader(bytes.NewReader(w.Take(w.Len()))))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// SampleEntries returns an archive with the messages 2 and 5 and a consumer, not compressed.
func SampleEntries(t testing.TB) []byte {
	return EntriesOf(t, `{"messages":2,"bytes":100,"first_seq":2,"last_seq":7,"consumer_count":1}`, func(w *archive.Writer) {
		w.Message(&archive.Message{Subject: []byte("consumers/c"), Payload: []byte(`{"config":{"durable_name":"c","ack_policy":"explicit"},"state":{` +
			`"delivered":{"consumer_seq":2,"stream_seq":2},"pending":{"2":{"Sequence":1,"Timestamp":0}},"redelivered":{"2":1}}}`)})
		w.Message(&archive.Message{Seq: 2, Time: 1, Subject: []byte("b.a"), Header: []byte("NATS/1.0\r\nA: b\r\n\r\n")})
		w.Message(&archive.Message{Seq: 5, Time: 2, Subject: []byte("b.b"), Payload: []byte("five")})
	})
}

// TarFile is a file in a backup of an older nats-server.
type TarFile struct {
	Name    string
	Content []byte
}

// TarOf returns a tar archive that is not compressed.
func TarOf(files []TarFile) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files {
		_ = w.WriteHeader(&tar.Header{Name: f.Name, Size: int64(len(f.Content))}) // into memory
		_, _ = w.Write(f.Content)
	}
	_ = w.Close()
	return b.Bytes()
}

// Compress compresses an archive with S2, as in a backup.
func Compress(content []byte) []byte {
	var b bytes.Buffer
	w := s2.NewWriter(&b, s2.WriterConcurrency(1), s2.WriterBlockSize(4<<10))
	_, _ = w.Write(content) // into memory
	_ = w.Close()
	return b.Bytes()
}

// Connect connects a client and closes it at the end of the test.
func Connect(t testing.TB, url string) *nats.Conn {
	t.Helper()
	nc, err := natsclient.Connect(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// Pick returns a random element of list.
func Pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// LongToken and RepeatedWildcard make a subject of 3 MB.
var (
	LongToken        = strings.Repeat("x", 3000)
	RepeatedWildcard = "out" + strings.Repeat(".$1", 1000)
)

// WriteFormat makes the tests of the stored format write their missing samples.
var WriteFormat = flag.Bool("write-format", false, "write the missing samples in testdata")

// Ask sends a request and returns the answer. The request is "subject", "subject id:<message ID>"
// or "subject <payload>".
func Ask(t *testing.T, nc *nats.Conn, request string) map[string]any {
	t.Helper()
	m := nats.NewMsg(request)
	for i := range request {
		if request[i] == ' ' {
			m.Subject, m.Data = request[:i], []byte(request[i+1:])
			break
		}
	}
	if len(m.Data) > 3 && string(m.Data[:3]) == "id:" {
		m.Header.Set(nats.MsgIdHdr, string(m.Data[3:]))
		m.Data = nil
	}
	answer, err := nc.RequestMsg(m, testenv.Patience)
	if err != nil {
		t.Fatalf("%s: %v", request, err)
	}
	var object map[string]any
	if err := json.Unmarshal(answer.Data, &object); err != nil {
		t.Fatalf("%s: %s: %v", request, answer.Data, err)
	}
	delete(object, "ts")
	return object
}
