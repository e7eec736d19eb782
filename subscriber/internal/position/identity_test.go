package position

import "testing"

const replay, durable = false, true

func TestRestartOfTheServer(t *testing.T) {
	forBoth(t, "a b c", func(s *scene) {
		s.restartServer()
		s.publish("d e")
		s.read()
		s.want("d e (none missed)")
	})
}

func TestStartWithoutAProofGivesNoAllClear(t *testing.T) {
	s := hasRead(t, durable, "a b c")
	s.restartServer()
	q, stream := s.cursor.BeginStart(), s.stream()
	if err := s.cursor.Plan(q, stream, s.consumer, true, s.server); err != nil {
		t.Fatal(err)
	}
	s.cursor.Conclude(q, s.consumer) // q has not run
	s.cursor.startWith(stream, s.consumer, s.now)
	s.consumer.NumPending = 0
	s.cursor.ConsumerStarted(s.consumer, s.now)
	s.receive()
	s.want("(unknown)")
}

func TestPurgeDuringANetworkFault(t *testing.T) {
	forBoth(t, "a b c", func(s *scene) {
		s.disconnect()
		s.publish("d e")
		s.purge()
		s.publish("f")
		s.read()
		s.want("f (2 dropped)")
	})
}

func TestPurgeAndRestartHideALostEnd(t *testing.T) {
	forBoth(t, "a b c", func(s *scene) {
		s.restartServer()
		s.publish("d e")
		s.purge()
		s.publish("f")
		s.read()
		s.want("f (2 dropped) (unknown)")
	})
}

func TestNewStream(t *testing.T) {
	forBoth(t, "a b c", func(s *scene) {
		s.disconnect()
		s.recreate()
		s.publish("x y")
		s.read()
		s.want("x y (new stream)")
	})
}

func TestReplayGoesBackAfterALostEnd(t *testing.T) {
	s := hasRead(t, replay, "a b c")
	s.restartServer()
	s.keepOnly(1)
	s.publish("x y z")
	s.read()
	s.want("x y z (lost end)")
}

func TestDurableReplacesAConsumerThatHasPassedNewMessages(t *testing.T) {
	s := hasRead(t, durable, "a b c")
	s.restartServer()
	s.keepOnly(1)
	s.publish("x y z")
	s.read()
	s.want("(consumer deleted) x y z (lost end)")
}

func TestRestoreOfAWholeBackup(t *testing.T) {
	forBoth(t, "a b c", func(s *scene) {
		s.disconnect()
		s.restore(3)
		s.publish("d")
		s.read()
		s.want("d (none missed)")
	})
}

func TestRestoreOfAnOlderBackup(t *testing.T) {
	s := hasRead(t, replay, "a b c")
	s.disconnect()
	s.restore(2)
	s.publish("x")
	s.read()
	s.want("x (lost end)")
}

func TestLeaderThatWritesLate(t *testing.T) {
	s := hasRead(t, durable, "a b c")
	all := s.messages
	s.replicas = 3
	s.disconnect()
	s.keepOnly(2)
	s.read()
	s.want("(unknown)")

	s.messages = all
	s.keepOnly(3)
	s.publish("d")
	s.receive()
	s.read()
	s.want("d")
}

func TestReplicasThatHaveLostTheirEnd(t *testing.T) {
	s := hasRead(t, durable, "a b c")
	s.replicas = 3
	s.restartServer()
	s.keepOnly(1)
	s.read()
	s.want("(unknown)") // it looks like a leader that writes late

	s.publish("x y")
	s.receive()
	s.read()
	s.want("(consumer deleted) x y (lost end)")
}

func TestDeliveryThatUsesASequenceAgain(t *testing.T) {
	s := hasRead(t, durable, "a b c")
	s.keepOnly(2)
	s.consumer.Delivered.Stream = 2 // in another server's crash, with no start between
	s.publish("x")
	s.receive()
	s.want("x (unknown)")
}

func TestStreamThatEndsBeforeTheLastHeartbeat(t *testing.T) {
	s := hasRead(t, durable, "a b c")
	s.cursor.ledger.pass(5, noneOfOurs) // two messages of other subjects, which the crash removes
	s.restartServer()
	s.publish("x")
	s.read()
	s.want("x (unknown)")
}

func TestReleasedMessageWithAUsedSequenceEndsThePosition(t *testing.T) {
	s := hasRead(t, durable, "a b")
	s.publish("c")
	_, c := s.deliver(s.messages[2], 0)
	s.cursor.Begin(c)
	s.keepOnly(2)
	s.publish("x")
	s.deliver(s.messages[2], 0)

	s.cursor.ReleasePrefetched()
	if start := s.cursor.startNew(s.stream(), s.now).StartSeq; start > 2 {
		t.Errorf("a new consumer starts at %d, although the stream has lost c", start)
	}
}

func TestLateDeliveryOfADeletedStreamNeedsANewStart(t *testing.T) {
	s := hasRead(t, durable, "a")
	s.publish("b c")
	s.consumer.Delivered.Consumer++ // b does not arrive
	s.deliver(s.messages[2], 0)
	if s.cursor.WaitsForForgotten(s.consumer) {
		t.Fatal("the consumer will repeat b")
	}
	s.recreate()
	s.createConsumer(s.cursor.start.OfWorkers(s.stream()))
	if !s.cursor.WaitsForForgotten(s.consumer) {
		t.Fatal("c waits for a message that no consumer knows")
	}
}

// The scene refuses the consumers that would find a time.
func TestNarrowLoginDownloadsOnlyItsOwnLargeMessage(t *testing.T) {
	s := newScene(t, durable)
	s.padding = 100_000
	s.publish("a b c")
	s.read()
	s.want("a b c")
	s.restartServer()
	s.keepOnly(1)
	s.publish("x y z")
	s.read()
	s.want("(consumer deleted) x y z (lost end)")

	s = newScene(t, durable)
	s.padding = 100_000
	s.cursor.start = FromNow()
	s.publish("a b")
	s.read()
	s.restartServer()
	s.publish("c")
	s.read()
	s.want("c (unknown)")
	if s.downloads > 0 {
		t.Error("it has downloaded a large message that may be for another reader")
	}
}
