package jetstream_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/jetstream"
	"vigil/broker/jetstream/internal/output"
	"vigil/internal/testenv"
)

// The scripts of these tests are explained at diskRig.

func TestEarlyOutputAndFaults(t *testing.T) {
	const (
		doJob      = "job" + nextQ + "; job answers"
		streamsOfB = `B.x < .STREAM.CREATE.S {"name":"S","allow_direct":true}; B.x < S old`
		// openOutput leaves output after the running job, and for the next one.
		openOutput = `hold; first < S.a a2; soon < .DIRECT.GET.S.S.a; second < S.a a3; late < .DIRECT.GET.S.S.a
			early < .DIRECT.GET.S.S.b; early has (b1)`
	)
	for name, steps := range map[string][]string{
		"a stall stops consumers on disk": {"hold; _ < O; sleep 99ms", doJob, "job has (j1); sleep 2ms; job" + nextQ, "job has",
			"got" + nextM, "got < .DIRECT.GET.S.S.a; got < M; got has (m1) | (a1) | seq",
			"hold; job has (j2); job answers; job" + nextQ, "job has (j3)"},
		"the sync of a worker's acks stalls, too": {"hold", doJob, "sleep 100ms", doJob, "job has (j1) | (j2); sleep 101ms; job" + nextQ,
			"job has; release; job has (j3)"},

		"a crash keeps all that was revealed": {openOutput, "hold; first has seq; soon has (a2); second has; late has",
			"crash; got < .DIRECT.GET.S.S.a; got has (a2)"},
		"a crash repeats jobs, and loses none": {"job" + nextQ, "job answers confirmed; confirmed has (); hold; stored < Q j5", doJob, doJob,
			"job has (j1) | (j2) | (j3); stored has; crash; sleep 1m; job" + nextQ + " 9", "job has (j2) | (j3) | (j4) pending=0"},

		"a failed sync reveals nothing": {openOutput, "fail; first has error; second has error; soon has responders; late has responders; early has",
			"repair; sleep 2s; hold; _ < O; early < .DIRECT.GET.S.S.b; early has (b1)"},
		"a failed sync confirms no ack":           {"job" + nextQ, "hold; job answers confirmed; fail; confirmed has responders"},
		"a failed sync keeps the order in memory": {"hold; _ < O; got < M; _ < .INFO; got < M; fail; got < M", `got has "seq":2 | "seq":3 | "seq":4`},
		"a failed sync repeats deliveries, and skips none": {"_" + nextS, "hold; _ < S d1; got" + nextS, "got has (b1); got" + nextS,
			"fail; got has 408; repair; sleep 2s; got" + nextS + " 3", "got has (b1) | (c1) | (d1)"},
		"a failed sync replaces deliveries by timeouts": {"hold; _ < S d1; got" + nextS + " 9", "fail; got has 408 | 408 | 408 | 408 | 408"},
		"a failed sync reaches all accounts": {streamsOfB, "hold; B.ack < S new; B.got < .DIRECT.GET.S.S; ack < S; fail",
			"B.ack has error; B.got has responders; ack has error"},

		"a shutdown sends all output": {openOutput, "shutdown; soon has; hold; first has seq; soon has (a2); late has; hold; second has seq; late has (a3)"},
		"a removed account gets its output": {streamsOfB, "hold; B.got < S new; B.got < .DIRECT.GET.S.S; remove-B; B.got has",
			"got < .DIRECT.GET.S.S.a; got has (a1); release; B.got has seq | (new); B.got < .STREAM.INFO.S; B.got has 10039"},
	} {
		withDiskRig(t, name, func(r *diskRig) { r.run(steps...) })
	}
}

// The broker stops reading its input if enough output waits for a frozen disk. Output that was sent early does not count.
func TestFrozenDiskLimitsOutput(t *testing.T) {
	const size = 64 << 10
	const reads = 2 * output.Enough / size
	for name, write := range map[string]string{"running job": "_ < S.big %s", "next job": "_ < O; _ < S.big %s"} {
		withDiskRig(t, name, func(r *diskRig) {
			payload, getAll := strings.Repeat("x", size), strings.Repeat("got < .DIRECT.GET.S.S.big;", reads)
			allArrived := "got has" + strings.Repeat(" xxx |", reads)
			r.run("_ < S.big "+payload, "hold; _ < O", getAll, allArrived, "release")
			r.run("hold", fmt.Sprintf(write, payload), getAll, "sleep 1s; memory < M; memory has; got has")
			r.run("release; memory has seq", allArrived)
		})
	}
}

// A push consumer gets all messages in order through flow control, while the sync of another stream is held.
func TestFlowControlPassesSync(t *testing.T) {
	withDiskRig(t, "push", func(r *diskRig) {
		const messages = 48
		r.run("stream T", strings.Repeat("_ < T "+strings.Repeat("x", 64<<10)+";", messages),
			`consumer T C "deliver_subject":"push","ack_policy":"none","flow_control":true,"idle_heartbeat":5000000000`)
		sub := testenv.MustGet[*nats.Subscription](r.t)(r.a.SubscribeSync("push"))
		r.run("sleep 1s; hold; other < O")
		requests := 0
		for seq := uint64(1); seq <= messages; {
			m := testenv.MustGet[*nats.Msg](r.t)(sub.NextMsg(time.Millisecond))
			if len(m.Data) == 0 {
				requests++
				testenv.Must(r.t, m.Respond(nil))
				continue
			}
			if got := testenv.MustGet[*nats.MsgMetadata](r.t)(m.Metadata()).Sequence.Stream; got != seq {
				r.t.Fatalf("message %d has arrived, want %d", got, seq)
			}
			seq++
		}
		if requests == 0 {
			r.t.Error("the consumer has not used flow control")
		}
		r.run("other has")
	})
}

// A publisher waits for each sync of a slow disk. A worker with a backlog in the same stream does not wait.
func TestTimesOnSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const syncTime = 10 * time.Millisecond
		r := &diskRig{t: t}
		r.start(t.TempDir(), &jetstream.SlowDisk{SyncTime: syncTime, SkipsRealSync: true})
		r.run(`stream Q "retention":"workqueue"; consumer Q C`, strings.Repeat("_ < Q;", 10), "sleep 1s")
		for range 20 {
			r.run("stored < Q; job"+nextQ, "job has pending; job answers; sleep 9ms; stored has; sleep 21ms; stored has seq")
		}
	})
}
