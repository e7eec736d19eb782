// Command postgres saves each order of a stream in PostgreSQL: once, in order, and with one transaction for each batch.
//
//	vigil stream add ORDERS --subjects "orders.>" --max-bytes 100MB
//	go run -C examples/postgres .
//	vigil pub orders.new "order {{Count}}" --count 1000 --jetstream
//
// It connects to the servers in NATS_URL, or to 127.0.0.1:4222, and to the database in DATABASE_URL,
// such as postgres://user:password@127.0.0.1/shop. It creates its tables there.
//
// If a different message has the ID of an earlier one, the program logs that, and saves it in the table id_conflicts.
package main

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"vigil/subscriber"
)

// Run only one program with this name. While several share it, each batch has one message, which is much slower.
const consumer = "save-orders"

// The key has the consumer's name, so that other consumers of the same messages can share the table.
// It has a hash, because PostgreSQL refuses a key that is too long or not valid text.
const schema = `
CREATE TABLE IF NOT EXISTS handled (consumer text, id_hash bytea, PRIMARY KEY (consumer, id_hash));
CREATE TABLE IF NOT EXISTS orders (position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, data bytea);
CREATE TABLE IF NOT EXISTS id_conflicts (consumer text, sequence bigint, id bytea, subject bytea, data bytea)`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A second signal ends the program at once. The delay is for timeout(1), which sends its one signal twice.
	context.AfterFunc(ctx, func() { time.AfterFunc(250*time.Millisecond, stop) })
	if err := run(ctx, cmp.Or(os.Getenv("NATS_URL"), "nats://127.0.0.1:4222"), os.Getenv("DATABASE_URL")); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, natsURL, databaseURL string) error {
	db, err := sql.Open("pgx", databaseURL)
	if err != nil {
		return err
	}
	defer db.Close()
	if _, err := db.ExecContext(ctx, schema); err != nil {
		return err
	}
	sub, err := subscriber.Connect(ctx, natsURL, subscriber.Config{})
	if err != nil {
		return err
	}
	defer sub.Close()
	orders, err := sub.Subscribe("orders.>", subscriber.Replay(subscriber.Durable(consumer)))
	if err != nil {
		return err
	}
	go saveAll(db, orders)
	<-ctx.Done()
	grace, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return sub.Drain(grace) // waits for the current batch, and sends its acks
}

func saveAll(db *sql.DB, orders *subscriber.Subscription) {
	ctx := context.Background() // Drain ends the loop, so that a signal does not interrupt a transaction
	for batch, err := range orders.Batches(ctx, 100) {
		if err != nil {
			log.Print(err) // the loop waits until it can read the stream again
			continue
		}
		if err := save(ctx, db, batch); err != nil {
			log.Printf("will retry %d orders: %v", len(batch), err)
			_ = batch[0].Retry(time.Second) // the whole batch comes again; without Retry, it would be acked
		}
	}
}

func save(ctx context.Context, db *sql.DB, batch []*subscriber.Msg) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, m := range batch {
		if err := saveOnce(ctx, tx, m); err != nil {
			return err
		}
	}
	return tx.Commit()
}

// saveOnce skips a message that was saved before: a batch comes again after a crash between its commit and its acks.
// It records two keys for each message, the ID and the ID with the content, to distinguish a repeat from a reused ID.
func saveOnce(ctx context.Context, tx *sql.Tx, m *subscriber.Msg) error {
	id := messageID(m)
	idWithContent := fmt.Appendf(nil, "%s\n%s\n%s", id, m.Subject, m.Data)
	result, err := tx.ExecContext(ctx, "INSERT INTO handled VALUES ($1, sha256($2)), ($1, sha256($3)) ON CONFLICT DO NOTHING",
		consumer, id, idWithContent)
	if err != nil {
		return err
	}
	newKeys, err := result.RowsAffected()
	if err != nil {
		return err
	}
	switch newKeys {
	case 0: // a repeat
	case 1: // only its publisher knows whether this is another order, or a changed copy of the same one
		log.Printf("message %d has the ID %.100q of a different message; saving it in id_conflicts, not in orders", m.Sequence, id)
		_, err = tx.ExecContext(ctx, "INSERT INTO id_conflicts VALUES ($1, $2, $3, $4, $5)", consumer, m.Sequence, id, []byte(m.Subject), m.Data)
	default:
		// Put your work here. A message that always fails stops all later ones, so save invalid ones in another table.
		_, err = tx.ExecContext(ctx, "INSERT INTO orders (data) VALUES ($1)", m.Data)
	}
	return err
}

// messageID returns a substitute if the publisher has set no ID. That detects a second delivery, but not a second publish.
func messageID(m *subscriber.Msg) []byte {
	if id := m.Header.Get("Nats-Msg-Id"); id != "" {
		return []byte(id)
	}
	// The sequence alone is not enough: a new stream begins at 1 again.
	return fmt.Appendf(nil, "sequence %d at %d", m.Sequence, m.StoredAt().UnixNano())
}
