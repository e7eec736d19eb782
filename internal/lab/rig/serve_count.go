package rig

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"

	"vigil/subscriber"
)

// CountEnv makes the broker's process also count uploads. So the narrow link does not affect the counting.
const CountEnv = "VIGIL_INTEGRATION_COUNT"

// Uploads are published to UploadSubject. The answer to a request to CountSubject is the UploadCount of all messages
// before it.
const (
	UploadSubject = "upload.data"
	CountSubject  = "upload.count"
)

// UploadCount is the content of the received uploads.
type UploadCount struct {
	Messages, Bytes int
	// Disorder is the number of messages that did not follow their predecessor.
	Disorder int
}

// countFromWithin counts until the process ends.
func countFromWithin(addr string, trust *tls.Config) {
	sub, err := subscriber.Connect(context.Background(), addr, subscriber.Config{KeepTrying: true, TLS: trust})
	if err != nil {
		fmt.Fprintln(os.Stderr, "count:", err)
		return
	}
	var got UploadCount
	next := 0
	_, err = sub.SubscribeFunc("upload.*", func(m *subscriber.Msg) { // one subscription for both, so that the answer counts all earlier data
		if m.Subject == CountSubject {
			answer, _ := json.Marshal(got) // plain integers
			_ = m.Respond(context.Background(), answer)
			return
		}
		n := -1
		_, _ = fmt.Sscan(string(m.Data[:min(len(m.Data), 20)]), &n)
		if n != next {
			got.Disorder++
		}
		next = n + 1
		got.Messages++
		got.Bytes += len(m.Data)
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "count:", err)
	}
}
