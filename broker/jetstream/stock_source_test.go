//go:build slow

package jetstream

import (
	"encoding/json"
	"fmt"
	"testing"

	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/streamtest"
)

func TestSourcesLikeStock(t *testing.T) {
	t.Parallel()
	p := brokerPair{t: t, dirs: [2]string{t.TempDir(), t.TempDir()}}
	p.start()
	defer p.stop()
	// same sends a request to both brokers, and compares a part of the answers.
	same := func(request string, part func(map[string]any) any) {
		t.Helper()
		ours, _ := json.Marshal(part(streamtest.Ask(t, p.sides[0].conn, request)))
		if stock, _ := json.Marshal(part(streamtest.Ask(t, p.sides[1].conn, request))); string(ours) != string(stock) {
			t.Errorf("%s:\nVigil       %s\nnats-server %s", request, ours, stock)
		}
	}
	failure := func(answer map[string]any) any { return answer["error"] }
	create := func(verb, name, more string) {
		t.Helper()
		same(fmt.Sprintf(`$JS.API.STREAM.%s.%s {"name":%[2]q,"storage":"memory",%s}`, verb, name, more), failure)
	}
	create("CREATE", "S", `"subjects":["s.>"],"max_msg_size":500,"allow_direct":true`)
	for _, subject := range []string{"s.a", "s.b", "s.a", "s.c", "s.a", "s.b"} {
		same(subject+" text", failure)
	}
	same(`$JS.API.STREAM.MSG.DELETE.S {"seq":3}`, failure)
	same(`$JS.API.STREAM.MSG.DELETE.S {}`, failure)
	same(`$JS.API.STREAM.MSG.GET.S {"seq":1,"max_bytes":5}`, failure)
	for _, request := range []string{`{}`, `{"seq":1,"no_hdr":true}`, `{"multi_last":["s.*"]}`, `{"multi_last":["s.a","s.b"],"up_to_seq":4}`,
		`{"multi_last":["s.*"],"seq":5}`, `{"multi_last":["s.*"],"batch":2}`, `{"multi_last":["x"]}`, `{"multi_last":["s.a"],"next_by_subj":"s.a"}`} {
		if ours, stock := directAnswers(t, p.sides[0].conn, request), directAnswers(t, p.sides[1].conn, request); ours != stock {
			t.Errorf("direct get %s:\nVigil       %s\nnats-server %s", request, ours, stock)
		}
	}

	create("CREATE", "M", `"mirror":{"name":"S","opt_start_seq":2,"subject_transforms":[{"src":"s.a","dest":"m.a"},{"src":"s.b"}]}`)
	create("CREATE", "A", `"sources":[{"name":"S","subject_transforms":[{"src":"s.*","dest":"a.{{wildcard(1)}}"}]}]`)
	for _, side := range p.sides {
		awaitCopies(t, side.conn, "M", 3)
		awaitCopies(t, side.conn, "A", 5)
	}
	for seq := range 6 {
		for _, stream := range []string{"M", "A"} {
			same(fmt.Sprintf(`$JS.API.STREAM.MSG.GET.%s {"seq":%d}`, stream, seq+1), func(answer map[string]any) any {
				var m struct {
					Subject string
					Hdrs    []byte
				}
				_ = json.Unmarshal(api.Encode(answer["message"]), &m)
				return m.Subject + string(m.Hdrs[:max(len(m.Hdrs)-len("identity\r\n\r\n"), 0)])
			})
		}
	}
	for _, stream := range []string{"M", "A"} {
		same("$JS.API.STREAM.INFO."+stream, func(answer map[string]any) any {
			var info struct {
				Config struct {
					MirrorDirect any `json:"mirror_direct"`
				}
				Mirror  service.SourceInfo
				Sources [1]service.SourceInfo
			}
			_ = json.Unmarshal(api.Encode(answer), &info)
			info.Mirror.Active, info.Sources[0].Active = 0, 0
			return info
		})
	}

	for _, source := range []string{`"name":"a.b"`, `"name":"X"`, `"name":"S","filter_subject":"a","subject_transforms":[{"src":"b"}]`,
		`"name":"S","subject_transforms":[{"src":"s.*"},{"src":"s.a"}]`, `"name":"S","subject_transforms":[{"src":"a..b"}]`,
		`"name":"S","consumer":{"name":"c"}`, `"name":"S","external":{"api":"$JS.API"}`, `"name":"S","external":{"api":"a.*"}`,
		`"name":"S","external":{"api":"a","deliver":"d.>"}`} {
		create("CREATE", "X", `"mirror":{`+source+`}`)
		create("CREATE", "X", `"sources":[{`+source+`}]`)
	}
	for _, more := range []string{`"subjects":["x"]`, `"first_seq":2`, `"sources":[{"name":"A"}]`, `"max_msg_size":10`} {
		create("CREATE", "X", `"mirror":{"name":"S"},`+more)
	}
	create("CREATE", "X", `"sources":[{"name":"S"},{"name":"S"}]`)
	create("UPDATE", "S", `"subjects":["s.>"],"sources":[{"name":"M"}]`)
	create("UPDATE", "M", `"mirror":{"name":"A"}`)
	create("UPDATE", "M", `"subjects":["m.>"]`)
	same("m.a own", func(ack map[string]any) any { return ack["seq"] })
}
