package jetstream

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/jetstream/internal/api"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
)

// Both servers count and publish the same requests, and have "cluster" in the same answers.
func TestAuditLikeStock(t *testing.T) {
	t.Parallel()
	ours := auditOf(t, connect(t, start(t, "").URL()))
	stock := auditOf(t, connect(t, natsserver.Start(t, server.Options{JetStream: true, StoreDir: t.TempDir()}).ClientURL()))
	if !slices.Equal(ours, stock) {
		t.Errorf("Vigil:\n%s\nnats-server:\n%s", strings.Join(ours, "\n"), strings.Join(stock, "\n"))
	}
}

// auditOf sends requests, and describes their answers and advisories.
func auditOf(t *testing.T, nc *nats.Conn) (lines []string) {
	events, err := nc.SubscribeSync(auditSubject)
	testenv.Must(t, err)
	answers := make(map[string]bool)
	for line := range strings.Lines(`INFO
		STREAM.CREATE.S {"name":"S","storage":"memory"}
		STREAM.UPDATE.S {"name":"S","storage":"memory","max_msgs":9}
		STREAM.INFO.S
		STREAM.INFO.missing
		STREAM.LIST
		CONSUMER.CREATE.S.c {"stream_name":"S","config":{"durable_name":"c"}}
		CONSUMER.INFO.S.c
		CONSUMER.LIST.S
		CONSUMER.RESET.S.c
		STREAM.MSG.GET.S {"seq":1}
		STREAM.MSG.GET.S {"seq":99}
		STREAM.PURGE.S
		INFO
		STREAM.DELETE.S`) {
		verb, payload, _ := strings.Cut(strings.TrimSpace(line), " ")
		if payload == `{"seq":1}` {
			_, err := nc.Request("S", nil, testenv.Patience)
			testenv.Must(t, err)
		}
		m, err := nc.Request(api.Prefix+verb, []byte(payload), testenv.Patience)
		testenv.Must(t, err)
		var answer struct{ API struct{ Total, Errors int } }
		testenv.Must(t, json.Unmarshal(m.Data, &answer))
		answers[string(m.Data)] = true
		lines = append(lines, fmt.Sprint(verb, answer, strings.Contains(string(m.Data), `"cluster"`)))
	}
	for {
		m, err := events.NextMsg(testenv.Patience)
		testenv.Must(t, err)
		var event server.JSAPIAudit
		testenv.Must(t, json.Unmarshal(m.Data, &event))
		lines = append(lines, fmt.Sprintln(event.Type, event.Client.Account, event.Server != "", event.Subject, event.Request, answers[event.Response]))
		if event.Subject == api.Prefix+"STREAM.DELETE.S" {
			return lines
		}
	}
}

func TestAuditFitsIntoMaxPayload(t *testing.T) {
	const maxPayload = 4096
	r := newTestEngine(t)
	r.engine.maxPayload = func() int { return maxPayload }
	delete(r.unsubscribed, auditSubject)
	sent := sentTo(auditSubject, r.send(sidAPI, api.Prefix+"STREAM.CREATE.T", "api",
		`{"name":"T","storage":"memory","description":"`+strings.Repeat("<", 3000)+`"}`))
	if len(sent) != 1 || len(sent[0]) > maxPayload {
		t.Errorf("got %q, want one advisory of at most %d bytes", sent, maxPayload)
	}
}

// A stream can store the advisories, also those about requests for itself.
func TestStoredAudit(t *testing.T) {
	r := newTestEngine(t)
	r.api("STREAM.CREATE.A", `{"name":"A","storage":"memory","subjects":["$JS.EVENT.ADVISORY.API"]}`)
	r.expectParts("after the creation", r.answerTo("STREAM.INFO.A", ""), `"messages":1,`)
	r.expectParts("purge", r.answerTo("STREAM.PURGE.A", ""), `"purged":2`)
	r.expectParts("after the purge", r.answerTo("STREAM.INFO.A", ""), `"messages":1,`)
	r.api("STREAM.DELETE.A", "")
}

func TestNoAuditOfAFailedCommit(t *testing.T) {
	r := newTestEngine(t)
	delete(r.unsubscribed, auditSubject)
	r.engine.handleRequest(opOf("STREAM.PURGE.S", ""))
	r.engine.suspend(r.engine.out.Data, errors.New("failed"))
	if sent := r.run(); len(sent) != 1 || !strings.Contains(sent[0], `"error"`) {
		t.Errorf("got %q, want only an error", sent)
	}
}
