package engine

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/internal/testenv"
)

// comparison passes the same random operations to two engines.
type comparison struct {
	*opGenerator
	// tested must behave like reference, whose steps have no limit.
	tested, reference *diskEngine
	last              []clientOp
}

func newComparison(t *testing.T, seed uint64, budget int) *comparison {
	c := &comparison{opGenerator: &opGenerator{Rand: rand.New(rand.NewPCG(seed, 1))},
		tested: openDiskEngine(t, newCopyableFS(), budget, virtualStart), reference: openDiskEngine(t, newCopyableFS(), store.NoBudget, virtualStart)}
	for _, op := range c.setup() {
		c.send([]clientOp{op})
		c.tested.settle()
		c.reference.settle()
	}
	for _, answer := range c.reference.takeSent(clientReply) {
		if strings.Contains(answer, `"description"`) {
			t.Fatal(answer)
		}
	}
	c.tested.takeSent("")
	return c
}

func (c *comparison) send(ops []clientOp) {
	c.last = ops
	c.tested.receive(ops)
	c.reference.receive(ops)
}

// nextBurst returns random operations that fit the current state.
func (c *comparison) nextBurst(withFetches bool) []clientOp {
	c.shown = c.reference
	return c.burst(withFetches)
}

// compare lets both engines complete their work, and returns the first difference in their answers or their state.
func (c *comparison) compare() string {
	c.tested.settle()
	c.reference.settle()
	return cmp.Or(difference(c.tested.takeSent(clientReply), c.reference.takeSent(clientReply)), difference(c.tested.describe(), c.reference.describe()))
}

func (c *comparison) sleep() {
	duration := pickOne(c.opGenerator, 3*time.Millisecond, 3*time.Millisecond, 410*time.Millisecond, 1300*time.Millisecond)
	c.tested.sleep(duration)
	c.reference.sleep(duration)
}

// someRounds lets the tested engine do a part of its work.
func (c *comparison) someRounds() {
	for range c.IntN(pickOne(c.opGenerator, 10, 100, 400)) {
		c.tested.round()
	}
}

// stopDuring stops both engines while the tested one works on a burst.
func (c *comparison) stopDuring(ops []clientOp) {
	c.send(ops)
	c.someRounds()
	c.tested, c.reference = c.tested.afterStop(), c.reference.afterStop()
}

// killDuring kills the tested engine while it works on a burst. The reference gets the operations that the tested engine has
// begun. If the last of them has no answer yet, it may have no effect. It must not have a part of its effect.
func (c *comparison) killDuring(ops []clientOp) {
	c.last = ops
	c.tested.receive(ops)
	c.someRounds()
	begun := len(ops) - c.tested.waitingInputs()
	c.tested = c.tested.afterKill()
	if begun == 0 {
		c.reference = c.reference.afterKill()
		return
	}
	unanswered := len(c.tested.sent[ops[begun-1].reply]) == 0
	c.tested.settle()

	c.reference.receive(ops[:begun-1])
	without := c.reference.afterKill()
	without.settle()
	if unanswered && slices.Equal(without.describe(), c.tested.describe()) {
		c.reference = without
	} else {
		c.reference.receive(ops[begun-1 : begun])
		c.reference = c.reference.afterKill()
	}
	// The kill can cut off the last answer.
	last := ops[begun-1].reply
	if have, want := c.tested.sent[last], c.reference.sent[last]; len(have) > len(want) || slices.Equal(have, want[:len(have)]) {
		delete(c.tested.sent, last)
		delete(c.reference.sent, last)
	}
}

// waitingInputs returns the number of messages for S whose operation has not begun.
func (d *diskEngine) waitingInputs() int { return d.streams["S"].queue.InputsWaiting() }

// startExpiry makes the stream S remove the messages that expire within a time, before it gets further input.
func (d *diskEngine) startExpiry(duration time.Duration) {
	d.clock.Now += int64(duration)
	d.scheduler.RunInTurn(&d.streams["S"].expiry)
}

// Random operations give the same answers and the same state with the smallest budget for a step as without a limit. That
// also holds if the engine is stopped or killed at any step.
func TestOperationsTakeEffectInOrder(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Pick(2, 100, 3000)) {
		c := newComparison(t, seed, []int{store.SmallestBudget, store.SmallestBudget, 30}[seed%3])
		c.withRedeliveries = true
		for burst := range 30 {
			event := pickOne(c.opGenerator, "", "", "", "", "purge of a copy", "expiry", "stop", "stop", "kill", "kill", "kill", "recreation")
			if event == "recreation" && c.reference.streams["M"] != nil { // a mirror cannot follow a new origin
				event = ""
			}
			switch event {
			case "stop":
				c.stopDuring(c.nextBurst(false))
			case "kill":
				c.killDuring(c.nextBurst(false))
			case "expiry":
				c.tested.startExpiry(time.Second)
				c.reference.startExpiry(time.Second)
				c.send(c.nextBurst(true))
			case "recreation":
				c.shown = c.reference
				c.send(c.recreation())
			case "purge of a copy":
				c.send(slices.Concat(c.purgeOfCopy(), c.nextBurst(true)))
			default:
				c.send(c.nextBurst(true))
			}
			if problem := c.compare(); problem != "" || t.Failed() {
				t.Fatalf("seed %d, burst %d, %s:\n%s%s", seed, burst, event, problem, listOps(c.last))
			}
			c.sleep()
		}
	}
}

// After a failure of the store, each operation gets an answer, no task is left, and num_pending is right.
func TestStoreFailsAtAnyStep(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Pick(1, 20, 1000)) {
		c := newComparison(t, seed, store.SmallestBudget)
		for burst := range 25 {
			c.shown = c.tested
			ops := c.burst(false)
			c.tested.receive(ops)
			c.someRounds()
			c.tested.runTimers()
			c.tested.failStore()
			c.tested.settle()
			c.tested.describe()
			unanswered := slices.DeleteFunc(ops, func(op clientOp) bool {
				return len(c.tested.sent[op.reply]) > 0 || strings.HasPrefix(op.subject, "$JS.ACK.") // a wrong ack gets no answer
			})
			if len(unanswered) > 0 || t.Failed() {
				t.Fatalf("seed %d, burst %d; without an answer:%s", seed, burst, listOps(unanswered))
			}
		}
	}
}

// The comparison finds an engine in which messages overtake an unfinished roll-up.
func TestComparisonFindsOvertaking(t *testing.T) {
	c := newComparison(t, 1, store.SmallestBudget)
	c.request("STREAM.DELETE.S", "")
	c.request("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"allow_rollup_hdrs":true,"max_msgs":21}`)
	c.send(c.take())
	c.compare()
	for i := range 20 {
		c.add(fmt.Sprint("s.0.", min(i/5, 1)), "", "")
	}
	c.send(c.take())
	if problem := c.compare(); problem != "" {
		t.Fatal(problem)
	}
	c.add("s.0.1", "Nats-Rollup: sub\r\n", "")
	c.send(c.take())
	s := c.tested.streams["S"]
	own := s.queue
	for i := range 5 {
		c.add("s.0.2", "", "")
		s.queue = c.tested.scheduler.QueueOf(fmt.Sprint("another", i)) // the message does not wait for the roll-up
		s.queue.Claim()
		c.send(c.take())
	}
	s.queue = own
	if problem := c.compare(); problem == "" {
		t.Error("the messages have removed others, and the comparison has not found it")
	}
}

// A restart changes neither what a consumer delivers nor its num_pending, with any deliver policy and ack policy.
func TestRestartKeepsConsumers(t *testing.T) {
	t.Parallel()
	// Other answers have the times of the last delivery and ack, which a restart forgets.
	deliveries := func(d *diskEngine) []string {
		return slices.DeleteFunc(d.takeSent(clientReply), func(line string) bool { return !strings.Contains(line, " $JS.ACK.") })
	}
	for seed := range uint64(testenv.Pick(2, 100, 3000)) {
		c := newComparison(t, seed, store.NoBudget)
		for burst := range 30 {
			c.send(c.nextBurst(true))
			c.tested.settle()
			c.reference.settle()
			c.sleep()
			if c.IntN(2) == 0 {
				c.tested = c.tested.afterStop()
			} else {
				c.tested = c.tested.afterKill()
			}
			problem := difference(deliveries(c.tested), deliveries(c.reference))
			problem = cmp.Or(problem, c.compare())
			if problem != "" || t.Failed() {
				t.Fatalf("seed %d, burst %d:\n%s%s", seed, burst, problem, listOps(c.last))
			}
		}
	}
}

// The selection of last_per_subject ends with a removed message, so no delivery shows its end.
func TestKillKeepsEndOfSelection(t *testing.T) {
	t.Run("deleted", func(t *testing.T) {
		compareResetAfterKill(t,
			clientOp{subject: "$JS.API.STREAM.MSG.DELETE.S", payload: `{"seq":3,"no_erase":true}`},
			clientOp{subject: "$JS.API.CONSUMER.MSG.NEXT.S.c", payload: `{"batch":5,"expires":1000000}`})
	})
	t.Run("purged", func(t *testing.T) {
		compareResetAfterKill(t, clientOp{subject: "$JS.API.STREAM.PURGE.S", payload: `{"seq":4}`})
	})
}

// compareResetAfterKill sends ops after a consumer has selected the messages 1 and 3 of 4.
func compareResetAfterKill(t *testing.T, ops ...clientOp) {
	running := openDiskEngine(t, newCopyableFS(), store.NoBudget, virtualStart)
	running.ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`)
	for _, subject := range []string{"s.a", "s.b", "s.b", "s.not.selected"} {
		running.ask(subject, "")
	}
	running.ask("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c",
		"ack_policy":"explicit","deliver_policy":"last_per_subject","filter_subject":"s.*"}}`)
	for _, op := range ops {
		running.ask(op.subject, op.payload)
	}

	restarted := running.afterKill()
	running.ask("$JS.API.CONSUMER.RESET.S.c", "")
	restarted.ask("$JS.API.CONSUMER.RESET.S.c", "")
	if problem := difference(restarted.describe(), running.describe()); problem != "" {
		t.Error(problem)
	}
}

// The delivery was not committed, so the consumer still has a message for a request with no_wait.
func TestFetchWaitsForAnUnsentMessage(t *testing.T) {
	d := openDiskEngine(t, newCopyableFS(), store.NoBudget, virtualStart)
	d.ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`)
	d.ask("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`)
	d.ask("s.a", "the order")
	fetch := []clientOp{{subject: "$JS.API.CONSUMER.MSG.NEXT.S.c", reply: "inbox", payload: `{"no_wait":true}`}}
	d.receive(fetch)
	d.runTimers()
	d.files = d.files.clone(t)
	d.Suspend(d.out.Data, errors.New("write failed"))

	d.receive(fetch)
	d.Disk = openSmallStore(t, d.files, d.meter)
	d.Resume()
	d.sleep(time.Second)
	if sent := fmt.Sprint(d.takeSent("inbox")); strings.Contains(sent, "No Messages") || !strings.Contains(sent, "the order") {
		t.Errorf("the client got %q, want the message", sent)
	}
}
