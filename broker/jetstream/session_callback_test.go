package jetstream

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// A delivery can become a request for the report about the streams. The goroutine that sends it then waits for the session.
func TestDeliveryThatRequestsReport(t *testing.T) {
	t.Parallel()
	imports := []broker.Import{{Account: broker.DefaultSystemAccount, Subject: "$SYS.REQ.SERVER.PING.JSZ", To: "report", Service: true}}
	accounts := []broker.Account{{Name: "A", Rules: &broker.AccountRules{Imports: imports}}}
	_, clients := startWithAccounts(t, NewFor(Config{}, []Account{{Name: "A"}}), accounts, "A")
	c := clients["A"]
	streamtest.Ask(t, c, `$JS.API.STREAM.CREATE.S {"name":"S","storage":"memory"}`)
	streamtest.Ask(t, c, `$JS.API.CONSUMER.CREATE.S.C {"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
	streamtest.Ask(t, c, "S {}")
	testenv.MustGet[*nats.Subscription](t)(c.SubscribeSync("report"))
	reports := testenv.MustGet[*nats.Subscription](t)(c.SubscribeSync("$JS.ACK.>"))
	testenv.Must(t, c.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.C", "report", nil))
	if m := testenv.MustGet[*nats.Msg](t)(reports.NextMsg(testenv.Patience)); !strings.Contains(string(m.Data), `"streams":1`) {
		t.Errorf("the report is %s", m.Data)
	}
}
