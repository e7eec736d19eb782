package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// An account can have more streams, and a stream more consumers, than a server sends in one answer.
func TestListsAreReadCompletely(t *testing.T) {
	const streams, consumers, page = 300, 600, 256
	ask := func(_ context.Context, m Message) ([][]byte, error) {
		subject, data := m.Subject, m.Data
		var request struct {
			Offset  int
			Subject string
		}
		if err := json.Unmarshal([]byte(data), &request); err != nil {
			t.Fatalf("%s %s: %v", subject, data, err)
		}
		if subject == "$JS.API.STREAM.LIST" {
			list := make([]Stream, min(page, streams-request.Offset))
			for i := range list {
				list[i].Config.Subjects = []string{"orders.new"}
				if list[i].Config.Name = fmt.Sprint("small", request.Offset+i); request.Offset+i == streams-1 {
					list[i].Config.Name = "large"
				}
			}
			text, _ := json.Marshal(list)
			return [][]byte{fmt.Appendf(nil, `{"total":%d,"streams":%s}`, streams, text)}, nil
		}
		if !strings.HasPrefix(subject, "$JS.API.CONSUMER.LIST.") {
			t.Fatalf("%s %s", subject, data)
		}
		total := 0
		if strings.HasSuffix(subject, ".large") {
			total = consumers
		}
		text, _ := json.Marshal(make([]Consumer, min(page, total-request.Offset)))
		return [][]byte{fmt.Appendf(nil, `{"total":%d,"consumers":%s}`, total, text)}, nil
	}
	got, err := ownStreams(t.Context(), jsList{ask, 0, StreamListAPI, "orders.>"}, "$G")
	if len(got) != streams || err != nil {
		t.Fatalf("%d streams, %v", len(got), err)
	}
	if n := len(got[streams-1].Consumers); n != consumers {
		t.Errorf("%d consumers, want %d", n, consumers)
	}
}

// After the end of a list, a cluster reports its length only for NAMES.
func TestLongListOfClusterIsLeftOut(t *testing.T) {
	ask := func(_ context.Context, m Message) ([][]byte, error) {
		answer := `{"total":0}`
		switch {
		case m.Subject == "$JS.API.STREAM.NAMES":
			answer = `{"total":120,"streams":null}`
		case strings.Contains(m.Data, `"offset":119`):
			answer = `{"total":120,"streams":[{}]}` + strings.Repeat(" ", 700)
		}
		return [][]byte{[]byte(answer)}, nil
	}
	if _, err := ownStreams(t.Context(), jsList{ask, 64 << 10, StreamListAPI, "orders"}, "$G"); !errors.Is(err, errTooLarge) {
		t.Errorf("got %v, want %v", err, errTooLarge)
	}
}

// The page reports an outage after 4 s. The clock is simulated.
func TestPageListsManyStreamsOfADistantServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count, roundTrip = 300, 20 * time.Millisecond
		ask := func(_ context.Context, m Message) ([][]byte, error) {
			time.Sleep(roundTrip)
			page := listPage{Total: 1, Consumers: []Consumer{{Name: "reader"}}}
			if m.Subject == StreamListAPI {
				page = listPage{Total: count, Streams: make([]Stream, count)}
			}
			text, err := json.Marshal(page)
			return [][]byte{text}, err
		}
		begun := time.Now()
		streams, err := ownStreams(t.Context(), jsList{ask, 0, StreamListAPI, ""}, "A")
		if took := time.Since(begun); err != nil || len(streams) != count || len(streams[count-1].Consumers) != 1 || took > 2*time.Second {
			t.Errorf("got %d streams after %v, and the error %v", len(streams), took, err)
		}
	})
}

func ownStreams(ctx context.Context, list jsList, account string) ([]Stream, error) {
	listed, err := askStreams(ctx, list)
	streams, consumersErr := addConsumers(ctx, list, listed, account)
	return streams, errors.Join(err, consumersErr)
}
