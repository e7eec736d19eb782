package delivery

import (
	"testing"

	"vigil/internal/subject"
	"vigil/internal/testsupport/testenv"
)

func importInto(t *testing.T, a *testAccount, from, to string) []Import {
	return []Import{{a.table, from, testenv.MustGet[*subject.Mapping](t)(subject.NewMapping(from, to))}}
}

func TestSubscriptionsBehindAnImport(t *testing.T) {
	exporter, importer := newTestAccount(), newTestAccount()
	worker := addClient(t, importer, 1, connectLine+"SUB in.x.* q 1\r\nSUB other 2\r\n")
	hub := joinPeer(t, exporter, KindHub, PeerTerms{Hub: "hub"})
	hub.AnnounceLinks(nil, importInto(t, importer, "a.*.*", "in.$2.$1"))
	hub.expect("LS+ $LDS.own", "LS+ a.*.x q 1")

	worker.feed(t, "SUB > 3\r\n")
	hub.expect("LS+ a.*.*")
	worker.Watch.MarkSuspect() // it may be the only member
	hub.expect()
	worker.feed(t, "UNSUB 1\r\n")
	hub.expect("LS- a.*.x q")

	hub.AnnounceLinks(nil, importInto(t, importer, "a.*.*", "$1.$2")) // the peer keeps what both imports need
	hub.expect()
	hub.AnnounceLinks(nil, nil)
	hub.expect("LS- a.*.*")
}

func TestPeersBehindAnImport(t *testing.T) {
	exporter, importer := newTestAccount(), newTestAccount()
	hub := joinPeer(t, exporter, KindHub, PeerTerms{Hub: "hub"})
	hub.AnnounceLinks(nil, importInto(t, importer, ">", ">"))
	joinPeer(t, importer, KindHub, PeerTerms{Hub: "hub", MaxSubscriptions: 9}).send("LS+ same\r\n")
	other := joinPeer(t, importer, KindHub, PeerTerms{Hub: "other", MaxSubscriptions: 9})
	other.send("LS+ other\r\nLS+ $LDS.other\r\n")
	hub.expect("LS+ $LDS.own", "LS+ other")
	other.Leave()
	hub.expect("LS- other")
}

// Otherwise each reconnect would cost memory, and time for each SUB.
func TestImporterForgetsAPeer(t *testing.T) {
	importer := newTestAccount()
	hub, imports := joinPeer(t, newTestAccount(), KindHub, PeerTerms{}), importInto(t, importer, "a.>", "a.>")
	hub.AnnounceLinks(nil, imports)
	hub.Leave()
	hub.AnnounceLinks(nil, imports) // by a reload at the same time
	if !importer.table.shadows.IsEmpty() {
		t.Error("the importing account still has the peer")
	}
}

// A reload can find a leaf node before the hub has sent its INFO. The leaf node would ignore an earlier LS+.
func TestNothingIsAnnouncedDuringTheHandshake(t *testing.T) {
	importer := newTestAccount()
	addClient(t, importer, 1, connectLine+"SUB a.b 1\r\n")
	leaf, imports := newTestPeer(t, newTestAccount(), KindLeafNode, PeerTerms{}), importInto(t, importer, "a.>", "a.>")
	leaf.AnnounceLinks([]string{"help"}, imports)
	leaf.expect()
	leaf.Join()
	leaf.AnnounceLinks([]string{"help"}, imports)
	leaf.expect("LS+ $LDS.own", "LS+ help", "LS+ a.b")
}
