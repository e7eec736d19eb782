//go:build slow && linux

package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"log"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"vigil/publisher"
	"vigil/subscriber"
)

// A gate is an advisory lock with which the test stops a transaction of several orders. A kill at a random time
// would seldom come between a commit and its acks.
type gate int

const (
	atInsert gate = 1
	atCommit gate = 2 // the transaction then commits, even if the reader is dead
)

var gates = fmt.Sprintf(`
CREATE FUNCTION pass_gate() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	IF EXISTS (SELECT FROM orders WHERE position = NEW.position - 1 AND xmin = pg_current_xact_id()::xid) THEN
		PERFORM pg_advisory_xact_lock_shared(TG_ARGV[0]::int);
	END IF;
	RETURN NULL;
END $$;
CREATE TRIGGER at_insert AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION pass_gate(%d);
CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON orders INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pass_gate(%d)`,
	atInsert, atCommit)

const waitingAtGate = "FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"

func queryInt(t *testing.T, db *sql.DB, query string) (n int) {
	t.Helper()
	must(t, db.QueryRowContext(t.Context(), query).Scan(&n))
	return n
}

// interrupt calls fault while a batch waits at g.
func interrupt(t *testing.T, db *sql.DB, g gate, name string, fault func()) {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), nil)
	must(t, err)
	defer tx.Rollback()
	_, err = tx.Exec("SELECT pg_advisory_xact_lock($1)", int(g))
	must(t, err)
	eventually(t, "a batch of several orders, before "+name, func() bool { return queryInt(t, db, "SELECT count(*) "+waitingAtGate) > 0 })
	t.Log(time.Now().Format(time.TimeOnly), name)
	fault()
}

// feed stores the orders 1, 2, 3 and so on.
type feed struct {
	pub    *publisher.Publisher
	stored int
}

// start stores orders until stop is called. With mixed, every second one has no ID, so the server must not be killed.
func (f *feed) start(t *testing.T, mixed bool) (stop func()) {
	running, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for running.Err() == nil {
			if err := f.storeNext(t.Context(), mixed && f.stored%2 == 0); err != nil {
				t.Errorf("order %d: %v", f.stored+1, err)
				return
			}
			if f.stored%10 == 0 {
				time.Sleep(50 * time.Millisecond) // bursts make batches, and leave the CPUs to other tests
			}
		}
	})
	t.Cleanup(wg.Wait)
	return func() {
		cancel()
		wg.Wait()
	}
}

func (f *feed) storeNext(ctx context.Context, withoutID bool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	m := &publisher.Msg{Subject: "orders.new", Data: []byte(strconv.Itoa(f.stored + 1))}
	if f.stored == 1 {
		id := "\xff" // not valid text, and too long for an index
		for range 200 {
			id += rand.Text()
		}
		m.Header = publisher.Header{"Nats-Msg-Id": {id}}
	}
	if withoutID {
		_, err = f.pub.RequestMsg(ctx, m)
	} else {
		_, err = f.pub.StoreMsg(ctx, m)
	}
	if err == nil {
		f.stored++
	}
	return err
}

func TestEachOrderIsSavedOnceAndInOrder(t *testing.T) {
	db, databaseURL := startPostgres(t)
	_, err := db.Exec(schema + ";" + gates)
	must(t, err)
	port, store := reservePort(t), t.TempDir()
	natsURL := "nats://127.0.0.1:" + port
	t.Setenv("NATS_URL", natsURL)
	t.Setenv("DATABASE_URL", databaseURL)
	server := startRole(t, "nats-server", port, store)

	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	pub, err := publisher.Connect(ctx, natsURL, publisher.Config{KeepTrying: true})
	must(t, err)
	t.Cleanup(func() { pub.Close() })
	_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	must(t, err)

	orders := feed{pub: pub}
	stopOrders := orders.start(t, true)
	reader := startRole(t, "reader")
	killReader := func() {
		reader.kill()
		reader = startRole(t, "reader")
	}
	interrupt(t, db, atInsert, "the transaction fails", func() {
		_, err := db.Exec("SELECT pg_terminate_backend(pid) " + waitingAtGate)
		must(t, err)
	})
	interrupt(t, db, atCommit, "the reader is killed in a commit", killReader)
	interrupt(t, db, atInsert, "the reader is killed before a commit", killReader)
	stopOrders()

	stopOrders = orders.start(t, false)
	interrupt(t, db, atCommit, "the server is killed", func() {
		server.kill()
		server = startRole(t, "nats-server", port, store)
	})
	interrupt(t, db, atInsert, "the reader is killed after the server", killReader)
	stopOrders()

	lastOrder := fmt.Sprintf("SELECT count(*) FROM orders WHERE data = '%d'", orders.stored)
	eventually(t, "the last order", func() bool { return queryInt(t, db, lastOrder) > 0 })
	if err := reader.stop(syscall.SIGTERM); err != nil {
		t.Errorf("after SIGTERM, the reader ended with: %v", err)
	}
	checkOrders(t, db, orders.stored)
}

// The stream drops a second message with an ID only within its duplicate window.
func TestDifferentMessageWithAUsedIDIsKept(t *testing.T) {
	db, _ := startPostgres(t)
	_, err := db.Exec(schema)
	must(t, err)
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	order := func(sequence uint64, id, subject, data string) *subscriber.Msg {
		return &subscriber.Msg{Sequence: sequence, Header: subscriber.Header{"Nats-Msg-Id": {id}}, Subject: subject, Data: []byte(data)}
	}
	batch := []*subscriber.Msg{
		order(1, "a", "orders.new", "apples"),
		order(2, "a", "orders.new", "apples"),
		order(3, "a", "orders.new", "pears"),
		order(4, "a", "orders.\xff", "apples"),
		order(5, "b", "orders.new", "apples"),
	}
	for range 2 { // as after a crash before the acks
		must(t, save(t.Context(), db, batch))
	}
	for query, want := range map[string]string{
		"SELECT string_agg(data, ' ') FROM orders":                                                               "apples apples",
		"SELECT string_agg(sequence || ' ' || encode(data, 'escape'), ', ' ORDER BY sequence) FROM id_conflicts": "3 pears, 4 apples",
	} {
		var got sql.NullString
		must(t, db.QueryRow(query).Scan(&got))
		if got.String != want {
			t.Errorf("%s: got %q, want %q", query, got.String, want)
		}
	}
	if text := logged.String(); strings.Count(text, "\n") != 2 || !strings.Contains(text, `message 3 has the ID "a"`) {
		t.Errorf("the log has %q", text)
	}
}

func checkOrders(t *testing.T, db *sql.DB, want int) {
	rows, err := db.Query("SELECT data FROM orders ORDER BY position")
	must(t, err)
	defer rows.Close()
	saved := 0
	for rows.Next() {
		var order string
		must(t, rows.Scan(&order))
		saved++
		if order != strconv.Itoa(saved) {
			t.Fatalf("row %d has order %s", saved, order)
		}
	}
	must(t, rows.Err())
	if saved != want {
		t.Errorf("%d orders are saved, want %d", saved, want)
	}
	largest := queryInt(t, db, "SELECT count(*) FROM orders GROUP BY xmin::text ORDER BY 1 DESC LIMIT 1")
	if largest < 2 {
		t.Error("no transaction has saved several orders")
	}
	t.Logf("%d orders, at most %d in a transaction", saved, largest)
}
