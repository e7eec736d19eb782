package growth

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// longStream is a stream with many messages, and the work that is done in it, in this order.
type longStream struct {
	store func(*session, int) error
	work  []longWork
}

type longWork struct {
	name string
	do   func(*session) error
}

// longStreams returns the work for streams of n messages.
func longStreams(n int) []longStream {
	var saved backup
	return []longStream{
		{storeMixed, []longWork{
			{"no work", func(*session) error { return nil }},
			{"search for a rare subject", request("STREAM.MSG.GET.S", `{"seq":10,"next_by_subj":"s.rare"}`)},
			{"new consumer in the middle", newConsumer(`"deliver_policy":"by_start_sequence","opt_start_seq":%d,"filter_subject":"s.m.*"`, n/2)},
			{"consumer reads one subject", readConsumer(jetstream.ConsumerConfig{FilterSubject: "s.m.7"}, n/100)},
			{"purge of one subject", request("STREAM.PURGE.S", `{"filter":"s.m.7"}`)},
			{"list of few deleted messages", request("STREAM.INFO.S", `{"deleted_details":true}`)},
			{"purge that keeps most", request("STREAM.PURGE.S", `{"filter":"s.m.*","keep":%d}`, n*8/10)},
			{"purge of most messages", request("STREAM.PURGE.S", `{"filter":"s.m.*"}`)},
			{"list of many deleted messages", request("STREAM.INFO.S", `{"deleted_details":true}`)},
			{"expiry", update(func(c *jetstream.StreamConfig) { c.MaxAge, c.Duplicates = time.Second, time.Second })},
		}},
		{storeMixed, []longWork{
			{"lower max_msgs", update(func(c *jetstream.StreamConfig) { c.MaxMsgs, c.AllowRollup = int64(n*7/10), true })},
			{"first limit per subject", update(func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = int64(n / 100) })},
			{"lower limit per subject", update(func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = int64(n / 300) })},
			{"roll-up", func(s *session) error {
				_, err := s.js.PublishMsg(s.ctx, &nats.Msg{Subject: "s.all", Header: nats.Header{"Nats-Rollup": {"all"}}})
				return err
			}},
		}},
		{storeForConsumer, []longWork{
			{"interest: new filter", newConsumer(`"durable_name":"c","ack_policy":"explicit","filter_subject":"s.m.*"`)},
			{"interest: deleted consumer", request("CONSUMER.DELETE.S.c", "")},
		}},
		{storeSubjects, []longWork{
			{"subjects: list", request("STREAM.INFO.S", `{"subjects_filter":">"}`)},
			{"subjects: last message", request("STREAM.MSG.GET.S", `{"last_by_subj":"s.*.7"}`)},
			{"subjects: new watcher", newConsumer(`"deliver_policy":"last_per_subject","filter_subject":"s.*.*","mem_storage":true`)},
			{"subjects: 50 requests at once", burst(50, "STREAM.MSG.GET.S", func(i int) string { return fmt.Sprintf(`{"last_by_subj":"*.%d.7"}`, i) })},
			{"subjects: reset of a watcher", resetWatcher},
			{"subjects: checkpoint", func(s *session) error { return s.fillJournal(n) }},
			{"subjects: deleted stream", request("STREAM.DELETE.S", "")},
		}},
		{storeUnacked, []longWork{
			{"unacked: checkpoint", func(s *session) error { return s.fillJournal(n) }},
			{"unacked: backup", saved.take},
			{"unacked: deleted stream", request("STREAM.DELETE.S", "")},
			{"unacked: restore", saved.restore},
		}},
		{storeBusyConsumers, []longWork{
			{"consumers: checkpoint", func(s *session) error { return s.fillJournal(n) }},
			{"consumers: 50 lists at once", burst(50, "CONSUMER.NAMES.S", func(int) string { return "" })},
			{"consumers: backup", saved.take},
			{"consumers: purge", request("STREAM.PURGE.S", "")},
			{"consumers: deleted stream", request("STREAM.DELETE.S", "")},
		}},
		{storeStreams, []longWork{
			{"streams: checkpoint", func(s *session) error { return errors.Join(s.publishToStreams(n), s.fillJournal(n)) }},
			{"streams: 50 lists at once", burst(50, "STREAM.NAMES", func(int) string { return "" })},
		}},
		{storeUnfiltered, []longWork{
			{"no filters: burst of messages", func(s *session) error { return s.publish(n/250, 100, key) }},
			{"no filters: purge of one subject", request("STREAM.PURGE.S", `{"filter":"s.kept"}`)},
			{"no filters: expiry", update(func(c *jetstream.StreamConfig) { c.MaxAge, c.Duplicates = time.Second, time.Second })},
		}},
		{storeLongHistory, []longWork{
			{"history: checkpoint", func(s *session) error { return s.fillJournal(n) }},
			{"history: watcher reads", readConsumer(jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: "s.*.*"}, n/500)},
		}},
		{storeWithIDs, []longWork{
			{"message IDs: backup", saved.take},
			{"message IDs: deleted stream", request("STREAM.DELETE.S", "")},
			{"message IDs: restore", saved.restore},
		}},
		{storeLarge, []longWork{
			{"large: purge of half", request("STREAM.PURGE.S", `{"keep":%d}`, largeMessages(n)/2)},
			{"large: expiry", update(func(c *jetstream.StreamConfig) { c.MaxAge, c.Duplicates = time.Second, time.Second })},
		}},
	}
}

// storeMixed stores messages on about 100 subjects. A tenth of them does not match s.m.*.
func storeMixed(s *session, n int) error {
	if err := s.create(jetstream.LimitsPolicy, 0); err != nil {
		return err
	}
	return s.publishMixed(n)
}

// storeForConsumer is like storeMixed, for a stream that keeps messages only while a consumer needs them.
func storeForConsumer(s *session, n int) error {
	if err := s.create(jetstream.InterestPolicy, 0); err != nil {
		return err
	}
	if err := newConsumer(`"durable_name":"c","ack_policy":"explicit"`)(s); err != nil {
		return err
	}
	return s.publishMixed(n)
}

func (s *session) publishMixed(n int) error {
	return s.publish(n, 100, func(i int) string {
		switch {
		case i == 1, i == 2, i == n-9, i == n-8:
			return "s.rare"
		case i%10 == 0:
			return "s.kept"
		}
		return "s.m." + strconv.Itoa(i%100)
	})
}

// storeSubjects stores each message with a subject of its own.
func storeSubjects(s *session, n int) error {
	if err := s.create(jetstream.LimitsPolicy, 0); err != nil {
		return err
	}
	return s.publish(n, 100, key)
}

// If n is a million, these return 5,000, 2,000 and 2,000.
func manyConsumers(n int) int { return n / 200 }
func manyStreams(n int) int   { return n / 500 }
func largeMessages(n int) int { return max(2, n/500) }

// storeBusyConsumers creates consumers with 10 unacknowledged messages each.
func storeBusyConsumers(s *session, n int) error {
	consumers := manyConsumers(n)
	if _, err := s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: streamName, Subjects: []string{"s.>"}, MaxConsumers: consumers}); err != nil {
		return err
	}
	err := s.publish(10*consumers, 100, key)
	for i := 0; i < consumers && err == nil; i++ {
		var c jetstream.Consumer
		if c, err = s.js.CreateConsumer(s.ctx, streamName, jetstream.ConsumerConfig{Durable: "c" + strconv.Itoa(i), FilterSubject: group(i), AckWait: time.Hour}); err == nil {
			_, err = fetch(c, 10)
		}
	}
	return err
}

// storeUnfiltered creates consumers that all select all messages: 2,000 and 20,000 if n is a million.
func storeUnfiltered(s *session, n int) error {
	consumers := max(1, n/500)
	if _, err := s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: streamName, Subjects: []string{"s.>"}, MaxConsumers: consumers}); err != nil {
		return err
	}
	err := s.publishMixed(n / 50)
	for i := 0; i < consumers && err == nil; i++ {
		_, err = s.js.CreateConsumer(s.ctx, streamName, jetstream.ConsumerConfig{Durable: "c" + strconv.Itoa(i)})
	}
	return err
}

// storeLongHistory stores 500 messages for each subject, one subject after the other. So their last messages are far apart.
func storeLongHistory(s *session, n int) error {
	const perSubject = 500
	if err := s.create(jetstream.LimitsPolicy, perSubject); err != nil {
		return err
	}
	return s.publish(n, 100, func(i int) string { return key(i / perSubject) })
}

// storeWithIDs stores n/5 messages with a Nats-Msg-Id each.
func storeWithIDs(s *session, n int) error {
	err := s.create(jetstream.LimitsPolicy, 0)
	for i := 0; i < n/5 && err == nil; i++ {
		_, err = s.js.PublishAsync("s.m", nil, jetstream.WithMsgID(strconv.Itoa(i)), jetstream.WithStallWait(startTimeout))
	}
	return errors.Join(err, s.awaitAcks())
}

func storeStreams(s *session, n int) error {
	return errors.Join(s.create(jetstream.LimitsPolicy, 0), s.createStreams(manyStreams(n)))
}

// publishToStreams stores a message in each stream of storeStreams.
func (s *session) publishToStreams(n int) (err error) {
	for i := 0; i < manyStreams(n) && err == nil; i++ {
		_, err = s.js.Publish(s.ctx, "n.a.N"+strconv.Itoa(i), nil)
	}
	return err
}

// storeLarge stores messages of 128 KiB, as an object bucket does.
func storeLarge(s *session, n int) error {
	err := s.create(jetstream.LimitsPolicy, 0)
	for i := 0; i < largeMessages(n) && err == nil; i++ {
		_, err = s.js.Publish(s.ctx, "s.m", make([]byte, 128<<10))
	}
	return err
}

// fillJournal stores 70 bytes for each of n messages, in pieces of 32 KiB. With a million, Vigil's broker then saves
// the index of subjects.
func (s *session) fillJournal(n int) (err error) {
	data := make([]byte, 32<<10)
	for left := 70 * n; left > 0 && err == nil; left -= len(data) {
		_, err = s.js.Publish(s.ctx, key(1), data)
	}
	return err
}

// resetWatcher creates a durable consumer for the last message of each subject, and resets it after a few deliveries.
func resetWatcher(s *session) error {
	c, err := s.js.CreateConsumer(s.ctx, streamName, jetstream.ConsumerConfig{Durable: "d", DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: "s.*.*"})
	if err != nil {
		return err
	}
	if _, err := fetch(c, 10); err != nil {
		return err
	}
	return request("CONSUMER.RESET.S.d", "")(s)
}

// readConsumer returns work that creates a consumer, and reads n messages.
func readConsumer(config jetstream.ConsumerConfig, n int) func(*session) error {
	config.AckPolicy = jetstream.AckNonePolicy
	return func(s *session) error {
		c, err := s.js.CreateConsumer(s.ctx, streamName, config)
		if err == nil {
			_, err = fetch(c, n)
		}
		return err
	}
}

// request returns work that is one request to the JetStream API.
func request(verb, format string, args ...any) func(*session) error {
	return func(s *session) error { return s.ask("$JS.API."+verb, fmt.Appendf(nil, format, args...), nil) }
}

// burst returns work that sends n requests without waiting for their answers.
func burst(n int, verb string, payload func(int) string) func(*session) error {
	return func(s *session) error {
		errs := make([]error, n)
		var requests sync.WaitGroup
		for i := range n {
			requests.Go(func() { errs[i] = s.ask("$JS.API."+verb, []byte(payload(i)), nil) })
		}
		requests.Wait()
		return errors.Join(errs...)
	}
}

// newConsumer returns work that creates or changes the consumer c. format has the fields of its configuration.
func newConsumer(format string, args ...any) func(*session) error {
	return request("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{`+format+`}}`, args...)
}

// update returns work that changes the stream's configuration.
func update(change func(*jetstream.StreamConfig)) func(*session) error {
	return func(s *session) error {
		st, err := s.stream()
		if err == nil {
			change(&st.CachedInfo().Config)
			_, err = s.js.UpdateStream(s.ctx, st.CachedInfo().Config)
		}
		return err
	}
}
