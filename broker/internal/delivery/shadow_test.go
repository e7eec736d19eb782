package delivery

import (
	"fmt"
	"testing"

	"vigil/internal/protocol/subject"
	"vigil/internal/testenv"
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
	if !importer.table.shadows.IsEmpty() || len(importer.table.imported) > 0 {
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

// A hub with many subscriptions must let hundreds of leaf nodes in. Only the first one reads all subscriptions of an importer.
func TestFurtherPeersReadOnlyTheImportedSubscriptions(t *testing.T) {
	const others, leafNodes = 1000, 30
	exporter, importer := newTestAccount(), newTestAccount()
	worker := addClient(t, importer, 1, connectLine+"SUB jobs.new 0\r\n")
	for i := range others {
		worker.feed(t, fmt.Sprintf("SUB other.%d %d\r\n", i, i+1))
	}
	imports := importInto(t, importer, "jobs.>", "jobs.>")
	var leaves []testPeer
	for range leafNodes {
		leaf := joinPeer(t, exporter, KindLeafNode, PeerTerms{})
		leaf.AnnounceLinks(nil, imports)
		leaf.expect("LS+ $LDS.own", "LS+ jobs.new")
		leaves = append(leaves, leaf)
	}
	if read := importer.table.readForImports; read != others+1 {
		t.Errorf("%d leaf nodes have read %d subscriptions, want %d", leafNodes, read, others+1)
	}

	// They share the imported subscriptions, also after the first one has left.
	leaves[0].Leave()
	worker.feed(t, "SUB jobs.old 5000\r\nUNSUB 0\r\n")
	leaves[1].expect("LS+ jobs.old", "LS- jobs.new")
	late := joinPeer(t, exporter, KindLeafNode, PeerTerms{})
	late.AnnounceLinks(nil, imports)
	late.expect("LS+ $LDS.own", "LS+ jobs.old")
}

// One server of a cluster without a configured name sends no name. The addresses of its servers show that it is the same hub.
func TestHubWithoutAName(t *testing.T) {
	servers := []string{"a:7422", "b:7422"}
	for name, c := range map[string]struct {
		other  PeerTerms
		isSame bool
	}{
		"a server of the cluster":     {PeerTerms{Hub: "ID", HubIsUnnamed: true, HubServers: servers}, true},
		"a server of another cluster": {PeerTerms{Hub: "ID", HubIsUnnamed: true, HubServers: []string{"c:7422", "d:7422"}}, false},
		"a single server":             {PeerTerms{Hub: "ID"}, false},
		"a cluster with another name": {PeerTerms{Hub: "other", HubServers: servers}, false},
	} {
		hub := joinPeer(t, newTestAccount(), KindHub, PeerTerms{Hub: "generated", HubServers: servers})
		other := joinPeer(t, newTestAccount(), KindHub, c.other)
		if hub.sameHub(other.client) != c.isSame || other.sameHub(hub.client) != c.isSame {
			t.Errorf("%s: want the same hub: %t", name, c.isSame)
		}
	}
}
