package growth

import (
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const streamName = "S"

// Operations returns all operations.
func Operations() []Operation {
	return []Operation{
		{Name: "stuck-job", About: "500 jobs of a work queue, while one job is in work since many others", Size: 10_000,
			store: storeStuckJob, run: func(s *session, _ int) error { return s.work(500) }},
		{Name: "delete-last", About: "delete the newest message of 100 subjects; the message before is many messages older", Size: 100_000,
			store: storePairs, run: (*session).deleteLast},
		{Name: "purge-subjects", About: "purge 100 subjects with 2 messages each", Size: 100_000,
			store: storePairs, run: (*session).purgeSubjects},
		{Name: "change-keys", About: "change 20,000 keys of a bucket in mixed order", Size: 10_000,
			store: storeKeys, run: func(s *session, n int) error {
				return s.publish(20_000, 100, func(i int) string { return key(mixed(i, n)) })
			}},
		{Name: "watch-key", About: "100 watches of one key", Size: 10_000,
			store: storeKeys, run: func(s *session, n int) error { return s.watch(100, func(i int) string { return key(mixed(i, n)) }, 1) }},
		{Name: "watch-group", About: "200 watches of 10 keys with a wildcard", Size: 10_000,
			store: storeKeys, run: func(s *session, n int) error {
				return s.watch(200, func(i int) string { return group(mixed(i, n/10)) }, 10)
			}},
		{Name: "subjects-info", About: "200 requests for the subjects that match a wildcard", Size: 10_000,
			store: storeKeys, run: (*session).subjectsInfo},
		{Name: "key-history", About: "200 times the last 5 values of a key", Size: 4_000,
			store: storeHistory, run: (*session).history},
		{Name: "filtered-consumers", About: "50,000 messages in a stream whose consumers have a subject each", Size: 100,
			store: storeConsumers, run: func(s *session, n int) error {
				return s.publish(50_000, 100, func(i int) string { return key(i % n) })
			}},
		{Name: "wildcard-consumers", About: "10,000 messages for consumers whose filters differ only after a wildcard", Size: 100,
			store: func(s *session, n int) error {
				return s.addConsumers(n, func(i int) string { return "s.*." + strconv.Itoa(i) })
			},
			run: func(s *session, n int) error {
				return s.publish(10_000, 100, func(i int) string { return "s.a." + strconv.Itoa(i%n) })
			}},
		{Name: "push-consumers", About: "10,000 messages that push consumers deliver, each from a subject of its own", Size: 100,
			prepare: (*session).addPushConsumers, run: func(s *session, n int) error {
				return s.publish(10_000, 100, func(i int) string { return key(i % n) })
			}},
		{Name: "rare-subject", About: "100 searches for the next message of a rare subject", Size: 100_000,
			store: storePairs, run: (*session).findRare},
		{Name: "consumer-info", About: "1,000 times the state of a consumer with unacknowledged messages", Size: 10_000,
			store: storeUnacked, run: (*session).consumerInfo},
		{Name: "middle", About: "50 new consumers that begin in the middle of a stream", Size: 100_000,
			store: storeMessages, run: (*session).beginInMiddle},
		{Name: "start", About: "start after the broker was killed, with a bucket of keys", Size: 10_000, store: storeKeys},
		{Name: "start-changes", About: "the same with 100,000 keys, after many of them were changed in mixed order", Size: 20_000, store: storeChangedKeys},
		{Name: "streams", About: "create streams that reserve space", Size: 100, run: (*session).createStreams},
		{Name: "object-put", About: "store an object; the size is in MiB", Size: 10, run: (*session).putObject},
		{Name: "group-join", About: "2,000 messages to a queue group; a member joins before each", Size: 1_000,
			prepare: (*session).joinGroup, run: func(s *session, _ int) error { return s.publishToGroup("work.jobs") }},
		{Name: "group-others", About: "2,000 messages to a queue group; before each another subject below the same first token is subscribed to", Size: 1_000,
			prepare: (*session).joinGroup, run: func(s *session, _ int) error { return s.publishToGroup("work.other") }},
	}
}

// key returns the subject of a key in a bucket, and group the wildcard subject that matches 10 keys.
func key(i int) string   { return "s." + strconv.Itoa(i/10) + "." + strconv.Itoa(i%10) }
func group(i int) string { return "s." + strconv.Itoa(i) + ".*" }

// mixed returns numbers below n in a mixed order.
func mixed(i, n int) int { return int(uint64(i) * 7919 % uint64(n)) }

// create creates the stream. perSubject is the number of messages that it keeps for each subject, 0 for all.
func (s *session) create(retention jetstream.RetentionPolicy, perSubject int64) error {
	_, err := s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: streamName, Subjects: []string{"s.>"}, Retention: retention,
		MaxMsgsPerSubject: perSubject, AllowDirect: true})
	return err
}

// publish stores count messages of size bytes.
func (s *session) publish(count, size int, subject func(int) string) error {
	data := make([]byte, size)
	for i := range count {
		if _, err := s.js.PublishAsync(subject(i), data, jetstream.WithStallWait(startTimeout)); err != nil {
			return err
		}
	}
	if err := s.awaitAcks(); err != nil {
		return err
	}
	info, err := s.stream()
	if err == nil && info.CachedInfo().State.LastSeq < uint64(count) {
		err = fmt.Errorf("%d messages were stored, want %d", info.CachedInfo().State.LastSeq, count)
	}
	return err
}

func (s *session) awaitAcks() error {
	select {
	case <-s.js.PublishAsyncComplete():
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s *session) stream() (jetstream.Stream, error) { return s.js.Stream(s.ctx, streamName) }

func storeMessages(s *session, n int) error {
	if err := s.create(jetstream.LimitsPolicy, 0); err != nil {
		return err
	}
	return s.publish(n, 100, func(i int) string { return "s.m" })
}

func storeKeys(s *session, n int) error {
	if err := s.create(jetstream.LimitsPolicy, 1); err != nil {
		return err
	}
	return s.publish(n, 100, key)
}

// storeChangedKeys stores keys, and then n changes. The number of keys is the same at both sizes.
func storeChangedKeys(s *session, n int) error {
	keys := min(5*n, 100_000)
	if err := storeKeys(s, keys); err != nil {
		return err
	}
	return s.publish(n, 100, func(i int) string { return key(mixed(i, keys)) })
}

func storeHistory(s *session, n int) error {
	if err := s.create(jetstream.LimitsPolicy, 5); err != nil {
		return err
	}
	return s.publish(5*n, 100, func(i int) string { return key(i % n) })
}

// storePairs stores 100 subjects with 2 messages each. n other messages are between the two.
func storePairs(s *session, n int) error {
	if err := s.create(jetstream.LimitsPolicy, 0); err != nil {
		return err
	}
	return s.publish(n+200, 100, func(i int) string {
		switch {
		case i < 100:
			return pair(i)
		case i >= n+100:
			return pair(i - n - 100)
		}
		return "s.m"
	})
}

func pair(i int) string { return "s.pair." + strconv.Itoa(i) }

func (s *session) deleteLast(int) error {
	st, err := s.stream()
	if err != nil {
		return err
	}
	for i := range 100 {
		newest, err := st.GetLastMsgForSubject(s.ctx, pair(i))
		if err != nil {
			return err
		}
		if err := st.DeleteMsg(s.ctx, newest.Sequence); err != nil {
			return err
		}
		if before, err := st.GetLastMsgForSubject(s.ctx, pair(i)); err != nil || before.Sequence != uint64(i+1) {
			return fmt.Errorf("the message before is %v: %w", before, err)
		}
	}
	return nil
}

func (s *session) findRare(int) (err error) {
	for i := 0; i < 100 && err == nil; i++ {
		err = request("STREAM.MSG.GET.S", `{"seq":101,"next_by_subj":%q}`, pair(i))(s)
	}
	return err
}

func (s *session) purgeSubjects(int) error {
	st, err := s.stream()
	for i := range 100 {
		if err == nil {
			err = st.Purge(s.ctx, jetstream.WithPurgeSubject(pair(i)))
		}
	}
	return err
}

// watch creates consumers for the last messages of some subjects, and removes them.
func (s *session) watch(count int, pattern func(int) string, pending uint64) error {
	for i := range count {
		c, err := s.js.CreateConsumer(s.ctx, streamName, jetstream.ConsumerConfig{Name: "watch", DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy,
			AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, FilterSubject: pattern(i)})
		if err != nil {
			return err
		}
		if got := c.CachedInfo().NumPending; got != pending {
			return fmt.Errorf("%d messages match %s, want %d", got, pattern(i), pending)
		}
		if err := s.js.DeleteConsumer(s.ctx, streamName, "watch"); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) subjectsInfo(n int) error {
	st, err := s.stream()
	if err != nil {
		return err
	}
	for i := range 200 {
		info, err := st.Info(s.ctx, jetstream.WithSubjectFilter(group(mixed(i, n/10))))
		if err != nil || len(info.State.Subjects) != 10 {
			return fmt.Errorf("%d subjects, want 10: %w", len(info.State.Subjects), err)
		}
	}
	return nil
}

func (s *session) history(n int) error {
	for i := range 200 {
		c, err := s.js.CreateConsumer(s.ctx, streamName, jetstream.ConsumerConfig{Name: "history", AckPolicy: jetstream.AckNonePolicy,
			MemoryStorage: true, FilterSubject: key(mixed(i, n))})
		if err != nil {
			return err
		}
		if _, err := fetch(c, 5); err != nil {
			return err
		}
		if err := s.js.DeleteConsumer(s.ctx, streamName, "history"); err != nil {
			return err
		}
	}
	return nil
}

// fetch returns the next n messages of a consumer.
func fetch(c jetstream.Consumer, n int) (messages []jetstream.Msg, err error) {
	for len(messages) < n {
		batch, err := c.Fetch(min(n-len(messages), 5000), jetstream.FetchMaxWait(startTimeout))
		if err != nil {
			return messages, err
		}
		for m := range batch.Messages() {
			messages = append(messages, m)
		}
		if err := batch.Error(); err != nil {
			return messages, err
		}
	}
	return messages, nil
}

// worker creates the consumer of workers.
func (s *session) worker() (jetstream.Consumer, error) {
	return s.js.CreateOrUpdateConsumer(s.ctx, streamName, jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy,
		AckWait: time.Hour, MaxAckPending: -1})
}

// storeStuckJob handles n jobs, after one that stays unacknowledged.
func storeStuckJob(s *session, n int) error {
	if err := s.create(jetstream.WorkQueuePolicy, 0); err != nil {
		return err
	}
	if err := s.publish(n+1, 100, func(int) string { return "s.job" }); err != nil {
		return err
	}
	c, err := s.worker()
	if err != nil {
		return err
	}
	jobs, err := fetch(c, n+1)
	if err != nil {
		return err
	}
	for _, job := range jobs[1:] {
		if err := job.Ack(); err != nil {
			return err
		}
	}
	return s.nc.FlushTimeout(startTimeout)
}

// work stores jobs, and handles each before the next.
func (s *session) work(jobs int) error {
	c, err := s.worker()
	if err != nil {
		return err
	}
	for range jobs {
		if _, err := s.js.Publish(s.ctx, "s.job", nil); err != nil {
			return err
		}
		job, err := fetch(c, 1)
		if err != nil {
			return err
		}
		if err := job[0].DoubleAck(s.ctx); err != nil {
			return err
		}
	}
	return nil
}

func storeConsumers(s *session, n int) error { return s.addConsumers(n, key) }

// addConsumers creates the stream, and n consumers with a filter each.
func (s *session) addConsumers(n int, filter func(int) string) error {
	if err := s.create(jetstream.LimitsPolicy, 0); err != nil {
		return err
	}
	for i := range n {
		if _, err := s.js.CreateConsumer(s.ctx, streamName, jetstream.ConsumerConfig{Durable: "c" + strconv.Itoa(i), AckPolicy: jetstream.AckExplicitPolicy,
			FilterSubject: filter(i)}); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) addPushConsumers(n int) error {
	err := s.create(jetstream.LimitsPolicy, 0)
	for i := 0; i < n && err == nil; i++ {
		inbox := s.nc.NewInbox()
		if _, err = s.nc.Subscribe(inbox, func(*nats.Msg) {}); err == nil {
			err = request("CONSUMER.CREATE.S", `{"stream_name":"S","config":{"deliver_subject":%q,"filter_subject":%q}}`, inbox, key(i))(s)
		}
	}
	return err
}

// createStreams creates streams whose subjects differ only after a wildcard.
func (s *session) createStreams(n int) (err error) {
	for i := 0; i < n && err == nil; i++ {
		name := "N" + strconv.Itoa(i)
		_, err = s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: name, Subjects: []string{"n.*." + name}, MaxBytes: 1 << 10})
	}
	return err
}

func (s *session) putObject(mebibytes int) error {
	bucket, err := s.js.CreateObjectStore(s.ctx, jetstream.ObjectStoreConfig{Bucket: "O"})
	if err == nil {
		_, err = bucket.PutBytes(s.ctx, "object", make([]byte, mebibytes<<20))
	}
	return err
}

func storeUnacked(s *session, n int) error {
	if err := storeMessages(s, n); err != nil {
		return err
	}
	c, err := s.worker()
	if err == nil {
		_, err = fetch(c, n)
	}
	return err
}

func (s *session) consumerInfo(n int) error {
	for range 1000 {
		c, err := s.js.Consumer(s.ctx, streamName, "worker")
		if err != nil {
			return err
		}
		if got := c.CachedInfo().NumAckPending; got != n {
			return fmt.Errorf("%d unacknowledged messages, want %d", got, n)
		}
	}
	return nil
}

func (s *session) beginInMiddle(n int) error {
	for range 50 {
		c, err := s.js.CreateConsumer(s.ctx, streamName, jetstream.ConsumerConfig{Name: "middle", AckPolicy: jetstream.AckNonePolicy,
			MemoryStorage: true, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: uint64(n / 2), FilterSubject: "s.m"})
		if err != nil {
			return err
		}
		if got := c.CachedInfo().NumPending; got != uint64(n-n/2+1) {
			return fmt.Errorf("%d messages to deliver, want %d", got, n-n/2+1)
		}
		if err := s.js.DeleteConsumer(s.ctx, streamName, "middle"); err != nil {
			return err
		}
	}
	return nil
}

// joinGroup subscribes n members of a queue group.
func (s *session) joinGroup(n int) error {
	for range n {
		if _, err := s.nc.QueueSubscribe("work.jobs", "workers", func(*nats.Msg) {}); err != nil {
			return err
		}
	}
	return s.nc.FlushTimeout(startTimeout)
}

// publishToGroup sends messages to the queue group. Before each, it adds a member of that group for subject.
func (s *session) publishToGroup(subject string) error {
	for range 2000 {
		if _, err := s.nc.QueueSubscribe(subject, "workers", func(*nats.Msg) {}); err != nil {
			return err
		}
		if err := s.nc.Publish("work.jobs", nil); err != nil {
			return err
		}
		if err := s.nc.FlushTimeout(startTimeout); err != nil {
			return err
		}
	}
	return nil
}
