package messagecmd

import (
	"io"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestCountLeavesTheRestToTheQueueGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		group := subscriptionFlags{queue: "workers"}
		var rest strings.Builder
		worker := startSub(t, b, subFlags{subscription: group, wait: time.Second}, subscriber.Config{}, &rest)
		script := startSub(t, b, subFlags{subscription: group, count: 1}, subscriber.Config{}, io.Discard)
		publishNumbers(t, b, 100)
		script.wantEnd(t, "")
		worker.wantEnd(t, "")
		if got := strings.Count(rest.String(), "\n"); got != 99 {
			t.Errorf("the worker got %d jobs, want 99", got)
		}
	})
}

func TestCountInAQueueGroupReportsDrops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		r, out := io.Pipe()
		defer out.Close()
		f := subFlags{subscription: subscriptionFlags{queue: "workers"}, count: 101}
		sub := startSub(t, b, f, subscriber.Config{MaxPending: 2}, out)
		publishNumbers(t, b, 1)
		time.Sleep(time.Second) // until the output blocks
		publishNumbers(t, b, 100)
		time.Sleep(time.Second)
		go io.Copy(io.Discard, r) // ends when out is closed
		sub.wantEnd(t, "the output is incomplete")
	})
}

func TestReportFailsWithItsOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, out := io.Pipe()
		out.Close()
		sub := startSub(t, brokertest.Start(t), subFlags{report: true, wait: time.Second}, subscriber.Config{}, out)
		sub.wantEnd(t, "write the report")
	})
}

func TestPlaceholdersHaveTheTimeOfSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := sourceFlags{count: 3, every: time.Second, templates: true}
		next, err := f.source(&cobra.Command{}, input{}, "{{Unix}}", []string{"{{Unix}}"})
		testenv.Must(t, err)
		var m publisher.Msg
		testenv.Must(t, f.sendAll(t.Context(), next, &m, func() error {
			now := strconv.FormatInt(time.Now().Unix(), 10)
			if m.Subject != now || string(m.Data) != now {
				t.Errorf("sent %s to %s at %s", m.Data, m.Subject, now)
			}
			return nil
		}))
	})
}
