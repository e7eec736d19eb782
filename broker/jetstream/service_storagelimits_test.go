package jetstream

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream/internal/api"
	"vigil/internal/testenv/natsclient"
)

const (
	storageLimit = 100_000
	limitPayload = 1000
)

// limitTest has a client of a broker whose streams may store storageLimit bytes.
type limitTest struct {
	t       *testing.T
	nc      *nats.Conn
	storage string
	// errCode is that of a refused message. largest is the highest size that the streams may reach.
	errCode, largest int
}

// eachStorageLimit runs a test with the limits of an account and of the broker, for memory and for the disk.
func eachStorageLimit(t *testing.T, test func(*limitTest)) {
	const withLastMessage = storageLimit + limitPayload + 300 // it may end above the limit of the broker
	for _, c := range []struct {
		name, storage    string
		config           Config
		account          Account
		errCode, largest int
	}{
		{"account in memory", "memory", Config{}, Account{MaxMemory: storageLimit}, 10002, storageLimit},
		{"account on disk", "file", Config{}, Account{MaxDisk: storageLimit}, 10002, storageLimit},
		{"broker in memory", "memory", Config{MaxMemory: storageLimit}, Account{}, 10023, withLastMessage},
		{"broker on disk", "file", Config{MaxDisk: storageLimit}, Account{}, 10023, withLastMessage},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.config.Dir, c.account.Name = t.TempDir(), "$G"
			b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{NewFor(c.config, []Account{c.account})}})
			if err != nil {
				t.Fatal(err)
			}
			defer stop(t, b)
			nc, err := natsclient.Connect(b.URL())
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			test(&limitTest{t, nc, c.storage, c.errCode, c.largest})
		})
	}
}

// limitAnswer has the fields of acks and of the API's answers that the tests read.
type limitAnswer struct {
	Error   api.Error
	Seq     int
	Streams []struct{ State struct{ Bytes int } }
}

func (l *limitTest) request(m *nats.Msg) (answer limitAnswer) {
	l.t.Helper()
	reply, err := l.nc.RequestMsgWithContext(l.t.Context(), m)
	if err == nil && len(reply.Data) > 0 {
		err = json.Unmarshal(reply.Data, &answer)
	}
	if err != nil {
		l.t.Fatal(m.Subject, err)
	}
	return answer
}

// create creates a stream with its name as the subject. more has further fields, each after a comma.
func (l *limitTest) create(name, more string) {
	l.t.Helper()
	config := fmt.Appendf(nil, `{"name":%q,"storage":%q,"allow_atomic":true%s}`, name, l.storage, more)
	if err := l.request(&nats.Msg{Subject: api.Prefix + "STREAM.CREATE." + name, Data: config}).Error; err.ErrCode != 0 {
		l.t.Fatal(err)
	}
}

// send publishes a message without waiting for its ack.
func (l *limitTest) send(m *nats.Msg) {
	l.t.Helper()
	if err := l.nc.PublishMsg(m); err != nil {
		l.t.Fatal(err)
	}
}

func limitMessage(subject string) *nats.Msg {
	return &nats.Msg{Subject: subject, Header: nats.Header{}, Data: []byte(strings.Repeat("x", limitPayload))}
}

// stage sends the first n messages of an atomic batch, and returns its commit.
func (l *limitTest) stage(subject, id string, n int) (commit *nats.Msg) {
	l.t.Helper()
	message := func(seq int) *nats.Msg {
		m := limitMessage(subject)
		m.Header.Set("Nats-Batch-Id", id)
		m.Header.Set("Nats-Batch-Sequence", fmt.Sprint(seq))
		return m
	}
	for i := range n {
		l.send(message(i + 1))
	}
	commit = message(n + 1)
	commit.Header.Set(headerBatchCommit, "1")
	return commit
}

// expectStored checks the size of all streams together, in bytes.
func (l *limitTest) expectStored(least, most int) {
	l.t.Helper()
	bytes := 0
	for _, s := range l.request(&nats.Msg{Subject: api.Prefix + "STREAM.LIST"}).Streams {
		bytes += s.State.Bytes
	}
	if bytes < least || bytes > most {
		l.t.Errorf("the streams have %d bytes, want %d to %d", bytes, least, most)
	}
}

func (l *limitTest) expectCode(why string, m *nats.Msg, want int) {
	l.t.Helper()
	if err := l.request(m).Error; err.ErrCode != want {
		l.t.Errorf("%s: %+v, want the code %d", why, err, want)
	}
}

// Each stream alone stays below the limit.
func TestStorageLimitWithSeveralStreams(t *testing.T) {
	eachStorageLimit(t, func(l *limitTest) {
		const streams = 5
		for i := range streams {
			l.create(fmt.Sprint("S", i), "")
		}
		for i := range streams * 80 {
			l.send(limitMessage(fmt.Sprint("S", i%streams)))
		}
		for i := range streams {
			l.expectCode("above the limit", limitMessage(fmt.Sprint("S", i)), l.errCode)
		}
		l.expectStored(storageLimit-2*limitPayload, l.largest)
	})
}

func TestStorageLimitWithALargeBatch(t *testing.T) {
	eachStorageLimit(t, func(l *limitTest) {
		l.create("S", "")
		l.expectCode("too large", l.stage("S", "large", 150), l.errCode)
		l.expectStored(0, 0)
		l.expectCode("after the refused batch", l.stage("S", "small", 60), 0)
		l.expectCode("too large with the stored messages", l.stage("S", "further", 60), l.errCode)
		l.expectStored(60*limitPayload, 70*limitPayload)
	})
}

// Each batch alone fits.
func TestStorageLimitWithBatchesAtTheSameTime(t *testing.T) {
	eachStorageLimit(t, func(l *limitTest) {
		l.create("S", "")
		l.create("T", "")
		first, second := l.stage("S", "first", 50), l.stage("T", "second", 50)
		l.expectCode("the second batch", second, l.errCode)
		l.expectCode("the first batch", first, 0)
		l.expectStored(50*limitPayload, 60*limitPayload)
	})
}

// The copies of the first messages must not take the space of the last ones.
func TestStorageLimitWithARepublishedBatch(t *testing.T) {
	eachStorageLimit(t, func(l *limitTest) {
		l.create("S", `,"republish":{"src":"S","dest":"T"}`)
		l.create("T", "")
		l.expectCode("the batch", l.stage("S", "batch", 60), 0)
		l.expectStored(storageLimit-2*limitPayload, l.largest)
	})
}

// eachBrokerLimit is like eachStorageLimit, without the accounts. Their limit includes the next message.
func eachBrokerLimit(t *testing.T, test func(*limitTest)) {
	eachStorageLimit(t, func(l *limitTest) {
		if l.errCode == api.ErrNoResources.ErrCode {
			test(l)
		}
	})
}

// fillExactly creates a stream with max_bytes, and fills it to the last byte with small messages.
func (l *limitTest) fillExactly(name string, maxBytes int, more string) {
	l.t.Helper()
	const size = 100
	l.create(name, fmt.Sprintf(`,"max_bytes":%d%s`, maxBytes, more))
	overhead := map[string]int{"memory": 16, "file": 30}[l.storage] + len(name)
	for range maxBytes / size {
		l.send(&nats.Msg{Subject: name, Data: make([]byte, size-overhead)})
	}
}

func TestExactlyFullStoreAcceptsAMessage(t *testing.T) {
	eachBrokerLimit(t, func(l *limitTest) {
		l.fillExactly("S", storageLimit, "")
		l.expectStored(storageLimit, storageLimit)
		l.expectCode("a further message", limitMessage("S"), 0)
		l.expectStored(storageLimit-limitPayload, storageLimit)
	})
}

func TestExactlyFullStoreAcceptsABatch(t *testing.T) {
	eachBrokerLimit(t, func(l *limitTest) {
		l.fillExactly("S", storageLimit, "")
		l.expectStored(storageLimit, storageLimit)
		for _, n := range []int{1, 20, 150} { // the last batch is larger than the stream
			l.expectCode(fmt.Sprint("a batch of ", n+1), l.stage("S", "batch", n), 0)
			l.expectStored(storageLimit-2*limitPayload, storageLimit)
		}
	})
}

// A batch for a full stream takes no space from another stream, neither before its commit nor during it.
func TestBatchForAFullStreamStopsNoOtherStream(t *testing.T) {
	eachBrokerLimit(t, func(l *limitTest) {
		l.fillExactly("S", storageLimit/2, `,"republish":{"src":"S","dest":"T"}`)
		l.fillExactly("T", storageLimit/2, "")
		l.expectStored(storageLimit, storageLimit)
		commit := l.stage("S", "batch", 20)
		before := l.request(limitMessage("T"))
		l.expectCode("the batch", commit, 0)
		after := l.request(limitMessage("T"))
		if before.Error.ErrCode != 0 || after.Seq != before.Seq+21+1 {
			l.t.Errorf("the other stream has answered %+v before 21 copies, and %+v after them", before, after)
		}
	})
}

// A stream without max_bytes has taken the space that another one has reserved.
func TestStorageLimitWithABatchBelowMaxBytes(t *testing.T) {
	eachStorageLimit(t, func(l *limitTest) {
		l.create("T", "")
		l.create("S", fmt.Sprintf(`,"max_bytes":%d`, storageLimit/2))
		l.expectCode("the stream without max_bytes", l.stage("T", "first", 80), 0)
		l.expectCode("the stream with max_bytes", l.stage("S", "second", 40), l.errCode)
		l.expectStored(80*limitPayload, storageLimit)
	})
}
