package doctor

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
)

func TestSuccessors(t *testing.T) {
	at := func(second int) time.Time { return noon.Add(time.Duration(second) * time.Second) }
	open := func(start int) Client {
		return Client{Name: "cache", Start: at(start), OutMsgs: 1, Subs: []Subscription{{Subject: "orders.*"}}}
	}
	closed := func(start, heard, stop int, reason string) Client {
		c := open(start)
		c.Active, c.Stop, c.Reason = at(heard), new(at(stop)), reason
		return c
	}
	stale := func(start, heard int) Client { return closed(start, heard, heard+11, "Stale Connection") }
	ended := func(start, stop int) Client { return closed(start, stop, stop, "Client Closed") }
	tool, ofGuard, redundant := ended(120, 121), stale(1, 100), stale(1, 100)
	tool.Subs = nil
	ofGuard.Subs[0].SID = fmt.Sprint(wire.SecondSIDs + 1)
	redundant.Version = wire.MarkSecond("1", wire.ConnID{ServerID: "S", ClientID: 1})

	for _, tc := range []struct {
		name    string
		clients []Client
		missing int
	}{
		{"a copy was connected all the time", []Client{stale(0, 100), open(50)}, 1},
		{"reconnect before the close", []Client{stale(0, 100), open(50), open(101)}, 0},
		{"one of three returns", []Client{stale(0, 100), stale(1, 100), stale(2, 100), open(120)}, 2},
		{"both return", []Client{stale(0, 100), stale(1, 200), open(120), open(220)}, 0},
		{"lost twice, and back", []Client{stale(0, 100), stale(120, 200), open(220)}, 0},
		{"lost twice", []Client{stale(0, 100), stale(120, 200)}, 1},
		{"back, and restarted", []Client{stale(0, 100), ended(120, 200), open(220)}, 0},
		{"the copy restarts", []Client{stale(0, 100), ended(50, 200), open(220)}, 1},
		{"the copy ends", []Client{stale(0, 100), ended(50, 200)}, 1},
		{"a tool runs", []Client{stale(0, 100), tool}, 1},
		{"a tool runs before the reconnect", []Client{stale(0, 100), tool, open(130)}, 0},
		{"the server hung", []Client{closed(0, 100, 100, "Read Error"), open(100)}, 0},
		{"a guard returns with one connection", []Client{stale(0, 100), ofGuard, open(120)}, 0},
		{"a subscriber returns with one connection", []Client{stale(0, 100), redundant, open(120)}, 0},
		{"many copies", append(slices.Repeat([]Client{stale(0, 100), open(50), open(120)}, 2000), stale(0, 100)), 1},
	} {
		for _, isVigil := range []bool{true, false} {
			server := Server{ID: "S", Now: at(300), Vigil: isVigil, maxSilence: 12 * time.Second}
			for i, c := range tc.clients {
				c.CID = uint64(i + 1)
				if !isVigil && c.Stop != nil {
					c.Active = *c.Stop // deliveries continue until the close
				}
				server.Clients = append(server.Clients, c)
			}
			s := SnapshotOf(server)
			if got := len(NewSurvey(s, nil).faults); got != tc.missing {
				t.Errorf("%s, Vigil %t: the page misses %d clients, want %d", tc.name, isVigil, got, tc.missing)
			}
			r := Diagnose("orders.new", "", s, nil)
			isGone := slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Kind == kindGone && f.Level > Note })
			if isGone != (tc.missing > 0) {
				t.Errorf("%s, Vigil %t: want %d missing clients in:\n%s", tc.name, isVigil, tc.missing, r.Text())
			}
		}
	}
}
