package engine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
)

// opGenerator makes random operations for the stream S. M is a mirror of S, U has S as a source, and R stores what S
// republishes.
type opGenerator struct {
	*rand.Rand
	// shown is the engine in which the generator looks up sequences.
	shown *diskEngine
	ops   []clientOp
	count int // of all operations so far
	// withRedeliveries allows naks and a short ack_wait. A restart changes the time of such redeliveries.
	withRedeliveries bool
	retention        string
}

func pickOne[T any](g *opGenerator, values ...T) T { return values[g.IntN(len(values))] }

// clientReply begins the reply subject of each operation.
const clientReply = "reply."

func (g *opGenerator) add(subject, header, payload string) {
	g.count++
	g.ops = append(g.ops, clientOp{subject, fmt.Sprintf("%s%06d", clientReply, g.count), header, payload})
}

func (g *opGenerator) request(verb, format string, args ...any) {
	g.add(api.Prefix+verb, "", fmt.Sprintf(format, args...))
}

func (g *opGenerator) take() (ops []clientOp) {
	ops, g.ops = g.ops, nil
	return ops
}

func (g *opGenerator) subject() string  { return fmt.Sprintf("s.%d.%d", g.IntN(3), g.IntN(4)) }
func (g *opGenerator) consumer() string { return fmt.Sprint("c", g.IntN(3)) }

func (g *opGenerator) filter() string {
	return pickOne(g, g.subject(), fmt.Sprintf("s.%d.*", g.IntN(3)), fmt.Sprint("s.*.", g.IntN(4)), "s.>")
}

// seq returns a sequence in the stream, or near it.
func (g *opGenerator) seq() uint64 {
	state := g.shown.streams["S"].stored.State()
	return state.First + g.Uint64N(state.Last+3-state.First)
}

// startSeq returns a start for a consumer. It is not after the end of the stream: with retention by interest, the stream
// would keep the messages before it until a sweep happens to examine them.
func (g *opGenerator) startSeq() uint64 { return min(g.seq(), g.shown.streams["S"].stored.NextSeq()) }

// setup returns the requests that create the streams.
func (g *opGenerator) setup() []clientOp {
	g.retention = pickOne(g, "limits", "limits", "limits", "interest", "interest", "workqueue")
	g.configure("CREATE")
	g.request("STREAM.CREATE.R", `{"name":"R","subjects":["r.>"],"allow_rollup_hdrs":true,"max_msgs":40}`)
	if g.IntN(2) == 0 {
		g.request("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S"},"allow_rollup_hdrs":true,"max_msgs":60}`)
		g.request("STREAM.CREATE.U", `{"name":"U","sources":[{"name":"S","filter_subject":"s.1.*"}],"allow_rollup_hdrs":true}`)
	}
	return g.take()
}

// configure creates or updates S.
func (g *opGenerator) configure(verb string) {
	limits := pickOne(g, ``, ``, `,"max_msgs":50`, `,"max_msgs":15`, `,"max_msgs":30,"discard":"new"`, `,"max_bytes":1500`,
		`,"max_msgs_per_subject":1`, `,"max_msgs_per_subject":3`, `,"max_age":2500000000`, `,"max_age":2500000000,"subject_delete_marker_ttl":2000000000`)
	g.request("STREAM."+verb+".S", `{"name":"S","subjects":["s.>"],"retention":%q,"allow_rollup_hdrs":true,"allow_direct":true,"allow_atomic":true,`+
		`"allow_msg_ttl":true,"duplicate_window":1000000000,"republish":{"src":"s.2.*","dest":"r.{{wildcard(1)}}"}%s}`, g.retention, limits)
}

// burst returns operations that a client sends without waiting. With fetches, the last ones can deliver messages.
func (g *opGenerator) burst(withFetches bool) []clientOp {
	for range 3 + g.IntN(10) {
		switch n := g.IntN(100); {
		case n < 40:
			g.publish()
		case n < 55:
			g.change()
		case n < 65:
			g.read()
		case n < 85 || !withFetches:
			g.useConsumer()
		default:
			g.request("CONSUMER.MSG.NEXT.S."+g.consumer(), `{"batch":%d,"expires":1000000}`, pickOne(g, 1, 5, 100))
		}
	}
	return g.take()
}

// recreation returns the deletion and creation of S between other operations.
func (g *opGenerator) recreation() []clientOp {
	g.publish()
	g.change()
	g.request("STREAM.DELETE.S", "")
	g.read()
	g.configure("CREATE")
	g.request("CONSUMER.CREATE.S.c0", `{"stream_name":"S","config":{"durable_name":"c0","ack_policy":"explicit","ack_wait":1700000000}}`)
	return g.take()
}

// purgeOfCopy returns a purge of a stream that gets messages from S. They must wait for it.
func (g *opGenerator) purgeOfCopy() []clientOp {
	g.request("STREAM.PURGE."+pickOne(g, "R", "U"), `{"keep":%d}`, 1+g.IntN(5))
	return g.take()
}

func (g *opGenerator) header() string {
	return pickOne(g, "Nats-Rollup: sub\r\n", "Nats-Rollup: sub\r\n", pickOne(g, "Nats-Rollup: all\r\n", "Nats-TTL: 1s\r\n"), "Nats-TTL: 2s\r\n",
		fmt.Sprintf("Nats-Msg-Id: %d\r\nNats-Rollup: sub\r\n", g.IntN(5)), expectedSubjectSeq+": 0\r\n")
}

func (g *opGenerator) publish() {
	switch g.IntN(4) {
	case 0, 1:
		for range pickOne(g, 1, 8, 25) {
			g.add(g.subject(), "", fmt.Sprint(g.count))
		}
	case 2:
		g.add(g.subject(), g.header(), fmt.Sprint(g.count))
	default:
		id, n := g.count, 2+g.IntN(5)
		for i := 1; i <= n; i++ {
			header := fmt.Sprintf("Nats-Batch-Id: %d\r\nNats-Batch-Sequence: %d\r\n%s", id, i, pickOne(g, "", "", "Nats-Rollup: sub\r\n"))
			if i == n {
				header += "Nats-Batch-Commit: 1\r\n"
			}
			g.add(g.subject(), header, fmt.Sprint(g.count))
		}
	}
}

func (g *opGenerator) change() {
	switch n := g.IntN(20); {
	case n < 8:
		g.request("STREAM.PURGE.S", `{"filter":%q%s}`, pickOne(g, "", g.filter(), g.filter()),
			pickOne(g, "", fmt.Sprintf(`,"keep":%d`, 1+g.IntN(20)), fmt.Sprintf(`,"seq":%d`, g.seq())))
	case n < 12:
		g.request("STREAM.MSG.DELETE.S", `{"seq":%d,"no_erase":true}`, g.seq())
	case n < 14 && g.retention != "workqueue":
		g.retention = pickOne(g, "limits", "interest")
		g.configure("UPDATE")
	default:
		g.configure("UPDATE")
	}
}

func (g *opGenerator) read() {
	switch g.IntN(6) {
	case 0:
		g.request("STREAM.INFO.S", `{"deleted_details":true,"subjects_filter":%q}`, g.filter())
	case 1:
		g.request("STREAM.MSG.GET.S", `{"last_by_subj":%q}`, g.filter())
	case 2:
		g.request("STREAM.MSG.GET.S", `{"seq":%d,"next_by_subj":%q}`, g.seq(), g.filter())
	case 3:
		g.request("DIRECT.GET.S", `{"seq":%d,"next_by_subj":%q,"batch":9}`, g.seq(), g.filter())
	case 4:
		g.request("DIRECT.GET.S", `{"multi_last":[%q,%q],"up_to_seq":%d}`, g.filter(), g.filter(), pickOne(g, 0, g.seq()))
	default:
		g.request("CONSUMER.INFO.S."+g.consumer(), "")
	}
}

func (g *opGenerator) useConsumer() {
	name := g.consumer()
	c := g.shown.streams["S"].consumers.byName[name]
	switch n := g.IntN(20); {
	case c == nil || n < 3:
		g.putConsumer(name, c)
	case n < 5:
		g.request("CONSUMER.DELETE.S."+name, "")
	case n < 8:
		g.request("CONSUMER.RESET.S."+name, `{"seq":%d}`, pickOne(g, 0, g.startSeq()))
	default:
		answer := "+ACK"
		if g.withRedeliveries {
			answer = pickOne(g, "+ACK", "+ACK", "+ACK", "-NAK", "+TERM")
		}
		seqs := append(slices.Collect(new(c.Held().Unacked).All()), g.seq())
		g.add(fmt.Sprintf("$JS.ACK.S.%s.1.%d.1.1.0", name, pickOne(g, seqs...)), "", answer)
	}
}

// putConsumer creates a consumer, or changes the filter of an existing one.
func (g *opGenerator) putConsumer(name string, existing *streamConsumer) {
	config := api.ConsumerConfig{Durable: name, AckPolicy: pickOne(g, api.AckNone, api.AckAll, api.AckExplicit), AckWait: 1e15,
		DeliverPolicy: pickOne(g, api.DeliverAll, api.DeliverNew, api.DeliverLast, api.DeliverLastPerSubject, api.DeliverLastPerSubject, api.DeliverFromSeq, api.DeliverFromTime)}
	switch config.DeliverPolicy {
	case api.DeliverFromSeq:
		config.OptStartSeq = g.startSeq()
	case api.DeliverFromTime:
		config.OptStartTime = new(clock.UnixTime(g.shown.clock.Now - g.Int64N(3e9)))
	}
	if g.withRedeliveries && config.AckPolicy != api.AckNone {
		config.AckWait, config.MaxDeliver = 1700e6, pickOne(g, 0, 2)
	}
	if g.retention == "workqueue" {
		config.AckPolicy, config.DeliverPolicy, config.OptStartSeq, config.OptStartTime = api.AckExplicit, api.DeliverAll, 0, nil
	}
	if existing != nil {
		config = existing.Config
	}
	config.FilterSubject = g.filter()
	g.request("CONSUMER.CREATE.S."+name, `{"stream_name":"S","config":%s}`, api.Encode(config))
}

// listOps returns operations as text, for the report of a failure.
func listOps(ops []clientOp) string {
	var b strings.Builder
	for _, op := range ops {
		fmt.Fprintf(&b, "\n%s %s %q %.200s", op.reply, op.subject, op.header, op.payload)
	}
	return b.String()
}
