package jetstream_test

import (
	"testing"

	"vigil/internal/testenv"
)

// The scripts of these tests are explained at diskRig.

const (
	nextS, nextQ, nextM = " < .CONSUMER.MSG.NEXT.S.C", " < .CONSUMER.MSG.NEXT.Q.C", " < .CONSUMER.MSG.NEXT.M.C"
	nextOfT             = " < .CONSUMER.MSG.NEXT.T.C"

	bucket       = `stream T "max_msgs_per_subject":1; _ < T.a a1; _ < T.b b1; _ < T.c c1; consumer T C`
	withoutAcks  = `stream T; _ < T t1; _ < T t2; consumer T C "ack_policy":"none"`
	republishToM = `stream T "republish":{"src":"T","dest":"M.copy"}`
	mirrorOfS    = `stream T "storage":"memory","mirror":{"name":"S"}; sleep 1s`
	sourceOfS    = `stream T "storage":"memory","sources":[{"name":"S"}]; sleep 1s`
	deadLetters  = `_ < .STREAM.CREATE.T {"name":"T","subjects":["$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>"]}
		consumer M D "max_deliver":1,"ack_wait":50000000; _ < .CONSUMER.MSG.NEXT.M.D 2`
	objectList = ` < .CONSUMER.CREATE.T {"stream_name":"T","config":{"deliver_subject":"got","deliver_policy":"last_per_subject",` +
		`"filter_subject":"T.>","ack_policy":"none","mem_storage":true,"flow_control":true,"idle_heartbeat":5000000000}}`
)

// outputCase has a script that runs while the syncs are held, and the messages that it causes for the inbox "got".
type outputCase struct{ name, setup, script, want string }

func TestOutputPassesSync(t *testing.T) {
	for _, c := range []outputCase{
		{"direct get", "", "got < .DIRECT.GET.S.S.a", "(a1)"},
		{"direct get without a result", "", "got < .DIRECT.GET.S.S.x", "404"},
		{"get", "", `got < .STREAM.MSG.GET.S {"seq":2}`, `"S.b"`},
		{"stream info", "", "got < .STREAM.INFO.S", `"messages":3,`},
		{"consumer info", "", "got < .CONSUMER.INFO.S.C", `"num_pending":3`},
		{"deliveries", "", "got" + nextS + " 3", "(a1) | (b1) | (c1) pending=0"},
		{"push deliveries", `consumer S P "deliver_subject":"got","max_ack_pending":1; got subscribes; sleep 1s; got has (a1)`, "got answers", "(b1)"},
		{"deliveries without acks", withoutAcks, "got" + nextOfT + " 2", "(t1) | (t2)"},
		{"empty pull", "", "got" + nextM + ` {"batch":2,"no_wait":true}`, "(m1) | 404"},
		{"refused pull", "", "got" + nextS + " {", "400"},
		{"acks in memory", "", "got < M; got < M; got < M", `"seq":2 | "seq":3 | "seq":4`},
		{"new message in memory", "", "got" + nextM + " 2; _ < M m2", "(m1) | (m2)"},
		{"confirmed ack in memory", "", "job" + nextM + "; job answers got", "()"},
		{"worker", "", "got" + nextQ + "; got answers; got" + nextQ + "; got answers; got" + nextQ, "(j1) | (j2) | (j3)"},
		{"worker and producer", "", "_ < Q j5; got" + nextQ + "; got answers; _ < Q j6; got" + nextQ, "(j1) pending=4 | (j2) pending=4"},
		{"worker of an interest stream", `stream T "retention":"interest"; consumer T C; _ < T t1; _ < T t2`,
			"got" + nextOfT + "; got answers; got" + nextOfT, "(t1) | (t2)"},
		{"key while another one is replaced", bucket, "_ < T.b b2; got < .DIRECT.GET.T.T.a", "(a1)"},
		{"read after a deletion in another stream", "", `_ < .STREAM.MSG.DELETE.Q {"seq":1,"no_erase":true}; got < .DIRECT.GET.S.S.a`, "(a1)"},
		{"unclassified output of another account", "", "B.x < .INFO; got < .DIRECT.GET.S.S.a", "(a1)"},
		{"same name in another account", `B.x < .STREAM.CREATE.S {"name":"S"}`, "B.x < S; got < .STREAM.INFO.S", `"messages":3,`},
		{"expired pull", "got" + nextS + " 3; got has a1|b1|c1", "got" + nextS + ` {"batch":1,"expires":50000000}; sleep 50ms`, "408"},
		{"heartbeat", "got" + nextS + " 3; got has a1|b1|c1", "got" + nextS + ` {"batch":1,"expires":150000000,"idle_heartbeat":60000000}; sleep 60ms`, "100"},
		{"expiry in memory", `stream T "storage":"memory","max_age":1000000000; _ < T; sleep 990ms`, "sleep 50ms; got < .STREAM.INFO.T", `"messages":0,`},
	} {
		withDiskRig(t, c.name, func(r *diskRig) {
			r.run(c.setup, "hold; other < O", c.script, "got has "+c.want, "other has", "release; other has seq; got has")
		})
	}
}

// The first change of a script is in the sync in progress. With the tag slow, the script runs again for the next sync.
func TestOutputWaitsForSync(t *testing.T) {
	for _, c := range []outputCase{
		{"ack", "", "got < S", `"seq":4`},
		{"ack of a duplicate", "", "_ < S Nats-Msg-Id=1; got < S Nats-Msg-Id=1", `"duplicate":true`},
		{"new message", "_" + nextS + " 3; got" + nextS, "_ < S new", "(new)"},
		{"new message in a batch", "", "_ < S new; got" + nextS + " 4", "(a1) | (b1) | (c1) | (new)"},
		{"last committed message", "_" + nextS + " 2", "_ < S new; got" + nextS, "(c1) pending=1"},
		{"last committed match", `consumer S F "filter_subject":"S.a"`, "_ < S.a a2; got < .CONSUMER.MSG.NEXT.S.F", "(a1) pending=1"},
		{"confirmed ack", "job" + nextS, "job answers got", "()"},
		{"confirmed ack in a work queue", "job" + nextQ, "job answers got", "()"},
		{"own write, direct get", "", "_ < S.a a2; got < .DIRECT.GET.S.S.a", "(a2)"},
		{"own write, get", "", `_ < S.new; got < .STREAM.MSG.GET.S {"seq":4}`, `"S.new"`},
		{"own write, stream info", "", "_ < S; got < .STREAM.INFO.S", `"messages":4,`},
		{"own write, consumer info", "", "_ < S; got < .CONSUMER.INFO.S.C", `"num_pending":4`},
		{"replaced message", bucket, `_ < T.a a2; got < .DIRECT.GET.T {"seq":1}`, "404"},
		{"first message after a replaced one", bucket, `_ < T.a a2; got < .DIRECT.GET.T {"seq":1,"next_by_subj":"T.>"}`, "(b1)"},
		{"delivery after a replaced message", bucket, "_ < T.a a2; got" + nextOfT, "(b1)"},
		{"purge", "", "got < .STREAM.PURGE.S", `"purged":3`},
		{"get after a purge", "", "_ < .STREAM.PURGE.S; got < .DIRECT.GET.S.S.a", "404"},
		{"delivery after a purge", "", `_ < .STREAM.PURGE.S {"seq":2}; got` + nextS, "(b1)"},
		{"get after a deletion", "_ < S.a a2", `_ < .STREAM.MSG.DELETE.S {"seq":4,"no_erase":true}; got < .DIRECT.GET.S.S.a`, "(a1)"},
		{"get after a roll-up", `stream T "allow_rollup_hdrs":true; _ < T.a a1`, "_ < T.b Nats-Rollup=all; got < .DIRECT.GET.T.T.a", "404"},
		{"deleted stream", "", "_ < .STREAM.DELETE.S; got < .STREAM.INFO.S", "10059"},
		{"deleted consumer", "", "_ < .CONSUMER.DELETE.S.C; got < .CONSUMER.INFO.S.C", "10014"},
		{"new consumer", "got subscribes", `got < .CONSUMER.CREATE.S.P {"stream_name":"S","config":{"durable_name":"P","deliver_subject":"got","filter_subject":"S.a"}}`,
			"consumer_create_response | (a1)"},
		{"mirror", mirrorOfS, "_ < S.a a2; got < .DIRECT.GET.T.S.a", "(a2)"},
		{"state of a mirror", mirrorOfS, "_ < O; got < .STREAM.INFO.T", `"name":"T"`},
		{"source", sourceOfS + `; consumer T C; _` + nextOfT + " 3; got" + nextOfT, "_ < S new", "(new)"},
		{"state of a source", sourceOfS, "_ < O; got < .STREAM.INFO.T", `"name":"T"`},
		{"republished message", republishToM + "; got subscribes M.copy", "_ < T t1", "(t1)"},
		{"get of a republished copy", republishToM, "_ < T t1; got < .DIRECT.GET.M.M.copy", "(t1)"},
		{"delivery of a republished copy", republishToM + "; _" + nextM + "; got" + nextM, "_ < T t1", "(t1)"},
		{"ack after a republished copy", republishToM, "_ < T t1; got < M", `"seq":3`},
		{"ack in memory with a copy on disk", `stream T "storage":"memory","republish":{"src":"T","dest":"S.copy"}`, "got < T", `"seq":1`},
		{"reader without acks", withoutAcks, "_ < T t3; got" + nextOfT, "(t1) pending=2"},
		{"unclassified output", "", "_ < O; _ < .INFO; got < .DIRECT.GET.S.S.a", "(a1)"},
		{"list of streams", "", `_ < .STREAM.DELETE.Q; got < .STREAM.NAMES`, `["M","O","S"]`},
		{"max_age", `stream T "max_age":1000000000; _ < T.a; sleep 990ms`, "sleep 50ms; got < .DIRECT.GET.T.T.a", "404"},
		{"TTL", `stream T "allow_msg_ttl":true; _ < T.a a1; _ < T.a Nats-TTL=1s a2; sleep 990ms`, "sleep 50ms; got < .DIRECT.GET.T.T.a", "(a1)"},
		{"expired pull", `consumer S F "filter_subject":"S.x"`, `_ < S; got < .CONSUMER.MSG.NEXT.S.F {"batch":1,"expires":50000000}; sleep 50ms`, "408"},
		{"advisory", "got subscribes $JS.EVENT.ADVISORY.STREAM.>", "_ < .STREAM.DELETE.S", `"action":"delete"`},
		{"advisory in a stream in memory", `_ < .STREAM.CREATE.T {"name":"T","storage":"memory","subjects":["$JS.EVENT.ADVISORY.STREAM.DELETED.*"]}`,
			"_ < .STREAM.DELETE.S; got < .STREAM.INFO.T", `"messages":1,`},
		{"advisory that is stored on disk", deadLetters + "; got subscribes $JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>", "sleep 60ms", "max_deliver"},
		{"stream of advisories", deadLetters, "sleep 60ms; got < .STREAM.INFO.T", `"messages":1,`},
		{"object list", bucket + "; got subscribes", "_ < T.a a2; got" + objectList, "consumer_create_response | (b1) pending=2 | (c1) pending=1 | (a2) pending=0"},
	} {
		withDiskRig(t, c.name+"/running", func(r *diskRig) {
			r.run(c.setup, "hold", c.script, "got has; release; got has "+c.want)
		})
		if !testenv.All() {
			continue
		}
		withDiskRig(t, c.name+"/next", func(r *diskRig) {
			r.run(c.setup, "hold; other < O", c.script, "got has; hold; other has seq; got has; release; got has "+c.want)
		})
	}
}

func TestOrderOfEarlyOutput(t *testing.T) {
	for name, script := range map[string]string{
		"a read waits for only one sync": `hold; _ < S.a a2; other < O; got < .DIRECT.GET.S.S.a; got has
			hold; got has (a2); other has`,
		"a read passes a later write of its stream": `hold; _ < S.a a2; got < .DIRECT.GET.S.S.a; _ < S.a a3; got < .DIRECT.GET.S.S.a
			hold; got has (a2); release; got has (a3)`,
		"a delivery follows one in the running job": `_` + nextS + ` 2; hold; _ < S d1; got` + nextS + `; _ < S e1; _ < S f1; got` + nextS + `
			got has; release; got has (c1) | (d1)`,
		"a backlog follows a confirmed ack": `got` + nextS + `; got has (a1); hold; got answers got; got` + nextS + `; got has
			release; got has () | (b1)`,
		"a backlog follows a confirmed ack in the next job": `got` + nextS + `; got has (a1); hold; _ < O; got answers got; got` + nextS + `
			hold; got has; release; got has () | (b1)`,
		"a backlog follows consumer info": `hold; _ < S; got < .CONSUMER.INFO.S.C; got` + nextS + `; got has
			release; got has consumer_info | (a1)`,
		"a refusal follows the deliveries": `hold; _ < S d1; got` + nextS + ` 4; got` + nextS + ` {; got has
			release; got has (a1) | (b1) | (c1) | (d1) | 400`,
		"a read in memory follows the answer to a deletion": `hold; _ < O; got < .STREAM.MSG.DELETE.M {"seq":1,"no_erase":true}
			got < .DIRECT.GET.M.M; got has; release; got has success | 404`,
		"a job without changes follows the output of the previous one": republishToM + `; hold; _ < T; got < M; _ < .INFO; got < M
			got has; release; got has "seq":3 | "seq":4`,
		"another consumer passes": `consumer S D; job` + nextS + `; hold; job answers confirmed; got < .CONSUMER.MSG.NEXT.S.D
			got has (a1); confirmed has`,
		"acks in memory follow one that waits": `hold; _ < O; _ < .INFO; got < M; hold; got < M; release; got has "seq":2 | "seq":3`,
		"acks in memory follow one after the running job": republishToM + `; hold; _ < T; got < M; _ < O; got < M; got has
			hold; got has "seq":3 | "seq":4; got < M; got has "seq":5`,
		"a new consumer in memory delivers after its creation": `hold; _ < O
			got < .CONSUMER.CREATE.M.P {"stream_name":"M","config":{"durable_name":"P","ack_policy":"explicit","deliver_subject":"got"}}
			got has; release; got has consumer_create_response | (m1); got answers confirmed; confirmed has ()`,
		"unclassified output holds its account only until it is sent": `hold; _ < O; _ < .INFO; release
			hold; _ < O; got < .DIRECT.GET.S.S.a; got has (a1); hold; _ < O; got < .DIRECT.GET.S.S.a; got has (a1)`,
	} {
		withDiskRig(t, name, func(r *diskRig) { r.run(script) })
	}
}
