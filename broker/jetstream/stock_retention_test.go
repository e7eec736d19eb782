//go:build slow

package jetstream

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// With the retention policies workqueue and interest, streams have the same messages as in
// nats-server. The test sends acks in random order, creates and removes consumers, and restarts the
// brokers.
func TestRetentionLikeStock(t *testing.T) {
	t.Parallel()
	const (
		lateAck  = "applies the ack for a deleted consumer to a new one of the same name"
		lateNak  = "counts a message as unacked until the next fetch, although it has reached max_deliver"
		keepsOld = "keeps a message that has reached max_deliver, in spite of a later ack with ack_policy all"
		oldAck   = "keeps a message that was acked after the redelivery of an earlier one, with ack_policy all"
	)
	rare := quirks{983: lateAck, 1050: lateAck, 2115: keepsOld, 2425: lateNak, 2630: lateAck, 3253: lateNak, 3368: oldAck, 3542: lateNak}
	eachSeed(t, brokerPair{ignoreSeqs: true, timeout: 5 * time.Second}, rare, func(p *brokerPair, seed uint64) string {
		p.rand, p.log, p.acks, p.differs, p.restarted = rand.New(rand.NewPCG(seed, 1)), nil, nil, "", false
		p.playRetention(fmt.Sprint("S", seed)) // a new name: nats-server may still be removing the last stream
		return p.differs
	})
}

// playRetention creates a stream, sends random requests, and deletes it.
func (p *brokerPair) playRetention(stream string) {
	retention := streamtest.Pick(p.rand, "workqueue", "interest")
	config := map[string]any{"name": stream, "subjects": []string{"s.>"}, "retention": retention, "storage": streamtest.Pick(p.rand, "file", "file", "memory")}
	// nats-server treats a removed message as acked, and with ack_policy all also those before it.
	all := retention == "interest" && p.rand.IntN(3) == 0
	if !all {
		p.maybe(config, 5, "max_msgs", 8)
		p.maybe(config, 5, "max_msgs_per_subject", 3)
		p.maybe(config, 5, "discard", "new")
	}
	p.api("STREAM.CREATE."+stream, config)
	for i := 0; i < 60 && p.differs == ""; i++ {
		name := streamtest.Pick(p.rand, "c", "d", "e")
		switch n := p.rand.IntN(100); {
		case n < 12:
			p.api("CONSUMER.CREATE."+stream+"."+name, map[string]any{"stream_name": stream, "action": "create", "config": p.worker(name, retention, all)})
		case n < 45:
			p.message(streamtest.Pick(p.rand, "s.a", "s.b", "s.c"), nil, []byte(fmt.Sprint(i)))
		case n < 65:
			p.fetch(stream + "." + name)
		case n < 92:
			p.ackOnce()
		case n < 96:
			acks := p.acks
			p.api("CONSUMER.DELETE."+stream+"."+name, nil)
			p.acks = acks
		case n < 97 && config["storage"] == "file":
			p.log = append(p.log, "restart")
			p.stop()
			p.start()
			p.restarted = true
		case n < 98 && !all:
			p.api("STREAM.MSG.DELETE."+stream, map[string]any{"seq": 1 + p.rand.IntN(20)})
		}
		p.waitForSameState(stream)
	}
	p.api("STREAM.DELETE."+stream, nil)
}

// ackOnce acks a message. It acks none twice. After a restart, it sends no naks: nats-server would
// forget other messages, which then stay in the stream and are never delivered again.
func (p *brokerPair) ackOnce() {
	if len(p.acks) == 0 {
		return
	}
	i := p.rand.IntN(len(p.acks))
	to, ack := p.acks[i], streamtest.Pick(p.rand, "", "+ACK", "+TERM", "-NAK")
	if ack == "-NAK" {
		if !p.restarted {
			p.answer(to, ack)
		}
		return
	}
	p.answer(to, ack)
	message := func(reply string) string {
		tokens := strings.Split(reply, ".")
		return tokens[3] + "." + tokens[5]
	}
	p.acks = slices.DeleteFunc(p.acks, func(other [2]string) bool { return message(other[0]) == message(to[0]) })
}

func (p *brokerPair) worker(name, retention string, all bool) map[string]any {
	c := map[string]any{"durable_name": name, "ack_policy": "explicit"}
	c["ack_wait"] = time.Hour // on a slow machine, the default could expire in only one of the brokers
	p.maybe(c, 2, "filter_subject", "s.a", "s.b", "s.c", "s.*")
	p.maybe(c, 6, "max_deliver", 1, 2)
	if retention == "interest" {
		p.maybe(c, 4, "ack_policy", "none")
		if all {
			p.maybe(c, 2, "ack_policy", "all")
		}
		p.maybe(c, 4, "deliver_policy", "new", "last")
	}
	return c
}

// waitForSameState waits until both streams have the same messages. nats-server removes messages
// some time after its answers, and without an event.
func (p *brokerPair) waitForSameState(stream string) {
	var held [2]any
	isSame := func() bool {
		for i, s := range p.sides {
			m, err := s.conn.Request("$JS.API.STREAM.INFO."+stream, []byte(`{"deleted_details":true,"subjects_filter":">"}`), testenv.Patience)
			if err != nil {
				p.t.Fatal(err)
			}
			var info struct{ State map[string]any }
			if err := json.Unmarshal(m.Data, &info); err != nil {
				p.t.Fatal(err)
			}
			held[i] = p.cleaned(info.State)
		}
		return reflect.DeepEqual(held[0], held[1])
	}
	if p.differs == "" && !testenv.Poll(isSame) {
		p.differs = fmt.Sprintf("ours:  %s\nstock: %s", without(held[0], held[1]), without(held[1], held[0]))
	}
}
