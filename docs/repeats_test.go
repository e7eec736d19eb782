package docs

import (
	"context"
	"database/sql"

	"vigil/subscriber"
)

// The compiler checks the block of docs/guarantees.md#make-repeats-harmless here. No test runs it, because the module
// has no SQL driver.
var _ = func(ctx context.Context, db *sql.DB, m *subscriber.Msg, bill func(*sql.Tx, []byte) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	result, err := tx.ExecContext(ctx, "INSERT INTO handled VALUES ($1, $2) ON CONFLICT DO NOTHING", "billing", m.Header.Get("Nats-Msg-Id"))
	if err != nil {
		return err
	}
	if inserted, err := result.RowsAffected(); err != nil || inserted == 0 {
		return err // nil for a repeat
	}
	if err := bill(tx, m.Data); err != nil {
		return err
	}
	return tx.Commit()
}
