//go:build slow

package subscriber_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

// splitArchive compresses a backup again, into chunks that a server can restore one by one. With the original, it
// would wait for a block of 1 MiB. The first chunk ends at the text firstEnd, and about 70 follow.
func splitArchive(t *testing.T, archive []byte, firstEnd string) (chunks [][]byte) {
	plain := testenv.MustGet[[]byte](t)(io.ReadAll(s2.NewReader(bytes.NewReader(archive))))
	var chunk bytes.Buffer
	w := s2.NewWriter(&chunk, s2.WriterConcurrency(1))
	first := bytes.Index(plain, []byte(firstEnd))
	if first < 0 {
		t.Fatalf("the backup lacks %q", firstEnd)
	}
	for _, part := range slices.AppendSeq([][]byte{plain[:first]}, slices.Chunk(plain[first:], len(plain)/70+1)) {
		testenv.MustGet[int](t)(w.Write(part))
		testenv.Must(t, w.Flush())
		chunks = append(chunks, bytes.Clone(chunk.Bytes()))
		chunk.Reset()
	}
	return chunks
}

// beginRestore begins to create the stream S from a backup. send sends chunks of that backup, and an empty one ends it.
func (s *streaming) beginRestore(t *testing.T, config any) (send func(chunks ...[]byte)) {
	answer := s.api(t, "STREAM.RESTORE.S", map[string]any{"config": config})
	subject, ok := answer["deliver_subject"].(string)
	if !ok {
		t.Fatalf("restore: %v", answer)
	}
	return func(chunks ...[]byte) {
		for _, chunk := range chunks {
			time.Sleep(100 * time.Millisecond) // each reader must make several attempts during the restore
			reply := testenv.MustGet[*publisher.Msg](t)(s.pub.Request(within(t), subject, chunk))
			if bytes.Contains(reply.Data, []byte(`"error"`)) {
				t.Fatalf("restore: %s", reply.Data)
			}
		}
	}
}

// heldConn delays writes while its door is shut.
type heldConn struct {
	net.Conn
	door *door
	test context.Context
}

func (c heldConn) Write(b []byte) (int, error) {
	c.door.mu.Lock()
	open := c.door.open
	c.door.mu.Unlock()
	select {
	case <-open:
	case <-c.test.Done():
	}
	return c.Conn.Write(b)
}

// restoreScene describes the servers and the stream of a restore.
type restoreScene struct {
	replicas    int // also the number of servers
	isSecure    bool
	isWorkQueue bool

	beginsEmpty  bool // the readers can see the stream before it has consumers and messages
	readersFirst bool // after the restore, they are back before the first new message
}

// nats-server 2.15 shows a stream while the restore still fills it. Its consumers then seem to be ahead, or are missing.
func TestReadersOutlastARestore(t *testing.T) {
	t.Parallel()
	for name, scene := range map[string]restoreScene{
		"one server":                           {replicas: 1},
		"one server, readers first":            {replicas: 1, readersFirst: true},
		"one server, empty at first":           {replicas: 1, beginsEmpty: true},
		"one server, TLS and narrow logins":    {replicas: 1, isSecure: true},
		"one server, a work queue":             {replicas: 1, isWorkQueue: true},
		"three servers":                        {replicas: 3},
		"three servers, TLS and narrow logins": {replicas: 3, isSecure: true},
		"three servers, a work queue":          {replicas: 3, isWorkQueue: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scene.run(t)
		})
	}
}

// restoredReader is a program that reads the stream of a restoreScene.
type restoredReader struct {
	*numberReader
	name       string // also of its consumer, if that is durable
	option     subscriber.ReplayOption
	startsLate bool // it ends before the backup, and starts again during the restore

	subject string
	log     lockedBuffer
}

func (r *restoredReader) isDurable() bool { return r.name != "replay" }

// restoreRun is a restoreScene with its servers and readers.
type restoreRun struct {
	restoreScene
	*deployment
	readers []*restoredReader
	writes  *door // of all readers
}

func (s restoreScene) run(t *testing.T) {
	if s.replicas > 1 || s.beginsEmpty {
		testenv.NeedLong(t) // here the readers take a pause of 2 s for the end of the restore, so the machine must be quiet
	}
	if s.replicas > 1 || s.isWorkQueue || s.beginsEmpty {
		natsserver.Need(t, "2.15", "a stream that is visible during its restore")
	}
	r := s.start(t)
	r.storeForAll(t, 0, 5)
	r.awaitAcks(t, r.readers, 5)
	var running []*restoredReader
	for _, reader := range r.readers {
		if reader.startsLate {
			testenv.Must(t, reader.sub.Drain(within(t)))
		} else {
			running = append(running, reader)
		}
	}
	r.storeForAll(t, 5, 8)
	r.awaitAcks(t, running, 8)
	admin := connect(t, r.url, subscriber.Config{TLS: r.tls})
	archive := r.backUp(t, admin, "S")
	r.storeForAll(t, 8, 10) // the restore loses these
	r.awaitAcks(t, running, 10)

	deletions := mustSubscribe(t, admin, "$JS.API.CONSUMER.DELETE.S.*")
	flush(t, admin)
	r.restoreAndStore(t, archive, 100, 110)

	for _, reader := range r.readers {
		old := numbersIn(0, 10)
		if reader.startsLate {
			old = numbersIn(5, 8)
		}
		reader.wantEachOnce(t, reader.name, slices.Concat(old, numbersIn(100, 110)))
		if advice := harmfulAdvice.FindString(reader.events.String() + reader.log.String()); advice != "" {
			t.Errorf("%s has reported: %s", reader.name, advice)
		}
	}
	flush(t, admin)
	for deletions.Pending() > 0 {
		name := strings.TrimPrefix(take(t, deletions, 1)[0].Subject, "$JS.API.CONSUMER.DELETE.S.")
		if i := slices.IndexFunc(r.readers, func(reader *restoredReader) bool { return reader.name == name }); i >= 0 {
			t.Errorf("the consumer %s was deleted:\n%v", name, &r.readers[i].events)
		}
	}
}

// harmfulAdvice matches the remedies that would cost a restored consumer its position.
var harmfulAdvice = regexp.MustCompile(`.*(delete it|reset it|add it again).*`)

func (s restoreScene) start(t *testing.T) *restoreRun {
	r := &restoreRun{restoreScene: s, writes: newDoor(), readers: []*restoredReader{
		{name: "durable", option: subscriber.Durable("durable")},
		{name: "workers", option: subscriber.Workers("workers")},
		{name: "lateDurable", option: subscriber.Durable("lateDurable"), startsLate: true},
		{name: "lateWorkers", option: subscriber.Workers("lateWorkers"), startsLate: true},
	}}
	if !s.isWorkQueue {
		r.readers = append(r.readers, &restoredReader{name: "replay", option: subscriber.FromNow()})
	}
	var clientTLS, serverTLS *tls.Config
	if s.isSecure {
		ca := pki.New(t)
		clientTLS, serverTLS = ca.Client(), ca.Server("127.0.0.1")
	}
	r.deployment = deploy(t, s.replicas, clientTLS, func(o *server.Options) {
		o.TLS, o.TLSConfig = s.isSecure, serverTLS
		addLogins(o, "durable", "workers", "lateDurable", "lateWorkers")
	})
	config := map[string]any{"num_replicas": s.replicas}
	r.add(t, "UNUSED", config, "unused") // as keepDirectory, but at each server
	if s.isWorkQueue {
		config["retention"] = "workqueue"
	}
	r.add(t, "S", config, "s.*")
	r.storeOnce(t, "s.first", 0, 1)
	r.storeOnce(t, "s.second", 0, 1)
	r.fill(t, "s.unread", 100, 500) // these take most of the restore's time
	for _, reader := range r.readers {
		reader.subject = "s.all"
		if s.isWorkQueue { // it allows only one consumer for a subject
			reader.subject = "s." + reader.name
		}
		r.connectReader(t, reader)
		testenv.Must(t, reader.subscribe(reader.subject, reader.option))
	}
	return r
}

func (r *restoreRun) connectReader(t *testing.T, reader *restoredReader) {
	user := "owner"
	switch {
	case r.isSecure && reader.isDurable():
		user = "own"
	case r.isSecure:
		user = "noget"
	}
	cfg := subscriber.Config{TLS: r.tls, Logger: slog.New(slog.NewTextHandler(&reader.log, nil))}
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dialTCP(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return heldConn{conn, r.writes, t.Context()}, nil
	}
	reader.numberReader = connectNumberReader(t, loginAt(r.servers[0], user), cfg)
}

// storeForAll stores the numbers once for each subject that has a reader.
func (r *restoreRun) storeForAll(t *testing.T, from, to int) {
	for i, reader := range r.readers {
		if i == 0 || r.isWorkQueue {
			r.storeOnce(t, reader.subject, from, to)
		}
	}
}

func (r *restoreRun) awaitAcks(t *testing.T, readers []*restoredReader, to int) {
	for _, reader := range readers {
		reader.wantEachOnce(t, reader.name, numbersIn(0, to))
		if reader.isDurable() {
			r.awaitConsumer(t, reader.name, consumerState.isFinished)
		}
	}
}

// restoreAndStore replaces the stream with a backup, and then stores new numbers. It holds the readers' requests where
// chance would otherwise decide what they see.
func (r *restoreRun) restoreAndStore(t *testing.T, archive []byte, from, to int) {
	config := r.api(t, "STREAM.INFO.S", nil)["config"]
	chunks := r.split(t, archive)
	r.api(t, "STREAM.DELETE.S", nil)
	skipsEmptyStream := !r.beginsEmpty && natsserver.AtLeast("2.15")
	if skipsEmptyStream {
		r.writes.shut()
	}
	send := r.beginRestore(t, config)
	send(chunks[0])
	if skipsEmptyStream {
		r.awaitMessages(t, 1)
		r.writes.let()
	}
	for _, reader := range r.readers {
		if reader.startsLate {
			r.connectReader(t, reader)
			reader.keepSubscribing(t)
		}
	}
	nearEnd := len(chunks) * 3 / 4 // the stream still lacks the readers' messages
	send(chunks[1:nearEnd]...)
	if !r.readersFirst {
		r.writes.shut()
		defer r.writes.let()
	}
	send(append(chunks[nearEnd:], nil)...)
	for _, reader := range r.readers {
		if reader.isDurable() { // a cluster lists them only some time after the restore
			r.awaitConsumer(t, reader.name, func(c consumerState) bool { return c.isAsked() || !r.readersFirst || reader.startsLate })
		}
	}
	r.storeForAll(t, from, to)
}

func (s restoreScene) split(t *testing.T, archive []byte) [][]byte {
	switch {
	case !natsserver.AtLeast("2.15"): // it has another format, and shows the stream only at the end
		return slices.Collect(slices.Chunk(archive, len(archive)/30+1))
	case s.beginsEmpty:
		return splitArchive(t, archive, "consumers/")
	}
	return splitArchive(t, archive, "s.second")
}

// keepSubscribing tries again after each error, as a supervisor would. It adds the errors to the log.
func (r *restoredReader) keepSubscribing(t *testing.T) {
	var supervisor sync.WaitGroup
	supervisor.Go(func() { // it ends with the test, which waits for it
		for t.Context().Err() == nil {
			err := r.subscribe(r.subject, r.option)
			if err == nil {
				return
			}
			_, _ = io.WriteString(&r.log, err.Error()+"\n")
			time.Sleep(500 * time.Millisecond) // the pace of the supervisor
		}
	})
	t.Cleanup(func() {
		r.sub.Close()
		supervisor.Wait()
	})
}
