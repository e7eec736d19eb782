package docs

import (
	"context"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testsupport/testenv"
	"vigil/publisher"
)

// docs/go.md shows a part of addJob, word for word: see TestGoOfThePages.
func addJob(ctx context.Context, url string) error {
	pub, err := publisher.Connect(ctx, url, publisher.Config{})
	if err != nil {
		return err
	}
	defer pub.Close()
	_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.>"}, MaxAge: 7 * 24 * time.Hour})
	if err != nil {
		return err
	}
	_, err = pub.Store(ctx, "jobs.mail", []byte("hello"))
	return err
}

func TestAddJob(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	testenv.Must(t, addJob(ctx, b.URL()))
}
