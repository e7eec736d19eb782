package subscriber_test

import (
	"encoding/json"
	"testing"

	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// backUp returns the archive of a small stream with its consumers. sub receives the chunks.
func (s *streaming) backUp(t *testing.T, sub *subscriber.Subscriber, stream string) (archive []byte) {
	t.Helper()
	chunks := testenv.MustGet[*subscriber.Subscription](t)(sub.Subscribe("backup"))
	testenv.Must(t, sub.Flush(within(t)))
	s.api(t, "STREAM.SNAPSHOT."+stream, map[string]string{"deliver_subject": "backup"})
	for m, err := range chunks.Messages(within(t)) {
		testenv.Must(t, err)
		if len(m.Data) == 0 {
			return archive
		}
		archive = append(archive, m.Data...)
		if m.Reply != "" {
			testenv.Must(t, s.pub.Publish(within(t), m.Reply, nil))
		}
	}
	t.Fatal("the backup has not ended")
	return nil
}

// restore replaces a stream with the result of backUp.
func (s *streaming) restore(t *testing.T, stream string, archive []byte) {
	t.Helper()
	config := s.api(t, "STREAM.INFO."+stream, nil)["config"]
	s.api(t, "STREAM.DELETE."+stream, nil)
	s.restoreWith(t, stream, config, archive)
}

// restoreWith restores a stream that does not exist.
func (s *streaming) restoreWith(t *testing.T, stream string, config any, archive []byte) {
	t.Helper()
	subject := s.api(t, "STREAM.RESTORE."+stream, map[string]any{"config": config})["deliver_subject"].(string)
	for _, chunk := range [][]byte{archive, nil} {
		reply := testenv.MustGet[*publisher.Msg](t)(s.pub.Request(within(t), subject, chunk))
		var answer struct{ Error json.RawMessage }
		if json.Unmarshal(reply.Data, &answer) == nil && answer.Error != nil {
			t.Fatalf("restore: %s", answer.Error)
		}
	}
}
