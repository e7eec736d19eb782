//go:build slow

package migration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/rig"
	"vigil/internal/move"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
)

// Streams with a history move to a cluster whose servers apply each request at different times.
func TestMoveWithDelay(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.14", "vigil move")
	g := newGrowth(t, 10*time.Millisecond)
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		t.Run("full/"+storage.String(), func(t *testing.T) { g.testFull(t, storage) })
		t.Run("emptied/"+storage.String(), func(t *testing.T) { g.testEmptied(t, storage) })
	}
	t.Run("no permission to purge", g.testNoPurge)
	t.Run("no permission to purge in a resumed switch", g.testNoPurgeResumed)
	t.Run("the cluster has lost the messages", g.testLostInCluster)
	t.Run("the broker's copy is deleted", g.testCopyDeleted)
	t.Run("an outdated list of consumers", g.testOutdatedList)
	t.Run("an outdated mirror", g.testOutdatedMirror)
}

// awaitReplicas waits until each server is healthy, and its own copy of the stream ends at a sequence.
func (g *growth) awaitReplicas(t *testing.T, stream string, last uint64) {
	t.Helper()
	isCurrent := func(s server.StreamDetail) bool { return s.Name == stream && s.State.LastSeq == last }
	for _, h := range g.hubs {
		testenv.Eventually(t, fmt.Sprint("a healthy replica at sequence ", last), func() bool {
			var page server.JSInfo
			var health server.HealthStatus
			return h.monitor("/jsz?acc=APP&streams=true", &page) && len(page.AccountDetails) == 1 &&
				slices.ContainsFunc(page.AccountDetails[0].Streams, isCurrent) && h.monitor("/healthz", &health) && health.Status == "ok"
		})
	}
}

// Each new message removes the oldest one, also the one at which the mirror starts.
func (g *growth) testFull(t *testing.T, storage jetstream.StorageType) {
	stream := "FULL" + storage.String()
	origin := g.addStream(t, jetstream.StreamConfig{Name: stream, Storage: storage, MaxMsgs: 200, MaxAge: time.Hour}, 250)
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(rig.NumberInterval) { // paces the load
			if _, err := g.broker.Publish(context.Background(), stream+".new", nil); err != nil {
				t.Error(err)
			}
		}
	})
	stopWriting := func() {
		stop()
		writer.Wait()
	}
	defer stopWriting()
	o := g.moveOptions(t)
	o.OnProgress = func(p move.Progress) {
		if p.Reached >= p.Goal {
			stopWriting()
		}
	}
	testenv.Must(t, move.Run(t.Context(), o, []string{stream}))
	info, err := origin.Info(t.Context())
	testenv.Must(t, err)
	g.awaitReplicas(t, stream, info.State.LastSeq)
}

// addEmptied creates a stream without messages whose last sequence is 10.
func (g *growth) addEmptied(t *testing.T, config jetstream.StreamConfig) jetstream.Stream {
	t.Helper()
	config.FirstSeq = 11
	return g.addStream(t, config, 0)
}

func (g *growth) testEmptied(t *testing.T, storage jetstream.StorageType) {
	ctx, stream := t.Context(), "EMPTIED"+storage.String()
	config := jetstream.StreamConfig{Name: stream, Subjects: []string{stream + ".*"}, Storage: storage}
	origin := g.addStream(t, config, 10)
	_, err := origin.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing"})
	testenv.Must(t, err)
	testenv.Must(t, origin.Purge(ctx))
	g.move(t, stream)
	g.awaitReplicas(t, stream, 10)

	config.Replicas = 3
	moved, err := g.cluster.CreateStream(ctx, config) // as a program does at its start
	testenv.Must(t, err)
	_, err = g.cluster.Publish(ctx, stream+".new", nil)
	testenv.Must(t, err)
	billing, err := moved.Consumer(ctx, "billing")
	testenv.Must(t, err)
	if got := sequenceOf(t, nextMessage(t, billing)); got != 11 {
		t.Errorf("the consumer continues at %d, want 11", got)
	}
}

// checkRefused runs a move that must fail with a remedy, and leave the subjects in the broker. It returns the output.
func (g *growth) checkRefused(t *testing.T, origin jetstream.Stream, remedy string, flags ...string) string {
	t.Helper()
	name := origin.CachedInfo().Config.Name
	p := g.startMove(t, append(flags, name)...)
	if status := p.Status(t); status != 1 || !strings.Contains(p.Err.String(), remedy) {
		t.Errorf("exit status %d, want 1 and %q: %s", status, remedy, &p.Err)
	}
	info, err := origin.Info(t.Context())
	testenv.Must(t, err)
	if info.Config.Subjects[0] != name+".*" {
		t.Fatal("the broker's stream has lost its subjects")
	}
	return p.Out.String()
}

func (g *growth) testNoPurge(t *testing.T) {
	origin := g.addEmptied(t, jetstream.StreamConfig{Name: "CAREFUL", DenyPurge: true})
	if out := g.checkRefused(t, origin, "permit", "--to-user", "careful"); strings.Contains(out, "switching") {
		t.Error("the publishers had to wait")
	}
	g.move(t, "CAREFUL")
	g.awaitReplicas(t, "CAREFUL", 10)
	moved, err := g.cluster.Stream(t.Context(), "CAREFUL")
	testenv.Must(t, err)
	if !moved.CachedInfo().Config.DenyPurge {
		t.Error("the moved stream allows purges")
	}
}

// beginMove creates the mirror as a move does, and returns the configuration of its switch.
func (g *growth) beginMove(t *testing.T, origin jetstream.Stream) (switched jetstream.StreamConfig) {
	t.Helper()
	info, err := origin.Info(t.Context())
	testenv.Must(t, err)
	switched = info.Config
	switched.Replicas, switched.FirstSeq = 3, 0
	config := switched
	config.Metadata = map[string]string{"vigil.move.origin": info.Created.UTC().Format(time.RFC3339Nano)}
	config.Subjects, config.Mirror = nil, &jetstream.StreamSource{Name: config.Name, Domain: "vigil"}
	mirror, err := g.cluster.CreateStream(t.Context(), config)
	testenv.Must(t, err)
	testenv.Eventually(t, "the mirror is complete", func() bool {
		now, err := mirror.Info(t.Context())
		return err == nil && now.State.LastSeq == info.State.LastSeq
	})
	return switched
}

// closeOrigin takes the subjects from a stream as a move does.
func (g *growth) closeOrigin(t *testing.T, origin jetstream.Stream) {
	t.Helper()
	closed := origin.CachedInfo().Config
	before, err := json.Marshal(closed)
	testenv.Must(t, err)
	target, err := g.cluster.Stream(t.Context(), closed.Name)
	testenv.Must(t, err)
	closed.Subjects = []string{"_VIGIL.moved." + closed.Name}
	closed.Metadata = map[string]string{"vigil.move.config": string(before), "vigil.move.target": target.CachedInfo().Created.UTC().Format(time.RFC3339Nano)}
	updateStream(t, g.broker, closed)
}

func updateStream(t *testing.T, js jetstream.JetStream, config jetstream.StreamConfig) {
	t.Helper()
	_, err := js.UpdateStream(t.Context(), config)
	testenv.Must(t, err)
}

func (g *growth) testNoPurgeResumed(t *testing.T) {
	origin := g.addEmptied(t, jetstream.StreamConfig{Name: "RESUMED"})
	g.beginMove(t, origin)
	g.closeOrigin(t, origin)
	g.checkRefused(t, origin, "permit", "--to-user", "careful")
	g.closeOrigin(t, origin)
	g.move(t, "RESUMED")
	g.awaitReplicas(t, "RESUMED", 10)
}

// A stream in memory is empty after a restart of the whole cluster.
func (g *growth) testLostInCluster(t *testing.T) {
	origin := g.addStream(t, jetstream.StreamConfig{Name: "FORGOTTEN"}, 3)
	_, err := g.cluster.CreateStream(t.Context(), jetstream.StreamConfig{Name: "FORGOTTEN"})
	testenv.Must(t, err)
	g.closeOrigin(t, origin)
	for range 4 { // new messages take the sequences of the lost ones
		rig.CheckOneLine(t, g.startMove(t, "FORGOTTEN"), 1, "keep the broker's copy")
		_, err = g.cluster.Publish(t.Context(), "FORGOTTEN", nil)
		testenv.Must(t, err)
	}
}

func (g *growth) testCopyDeleted(t *testing.T) {
	g.addStream(t, jetstream.StreamConfig{Name: "GONE"}, 3)
	g.move(t, "GONE")

	// This login has no such stream, but the leaf connection leads to an account that has.
	other := newLeaf(t, "other", streamsIn(t, "vigil"))
	args := g.moveArgs("GONE")
	args[slices.Index(args, g.leaf.url)] = other.url
	rig.CheckOneLine(t, rig.StartProgram(t, nil, "vigil", args...), 1, "another broker or account")

	testenv.Must(t, g.broker.DeleteStream(t.Context(), "GONE"))
	if out := g.move(t, "GONE"); out != "GONE: nothing is left to move\n" {
		t.Errorf("the output is:\n%s", out)
	}
}

// freezeAnswer returns options in which the cluster always gives its present answer to a request, like a server that lags.
func (g *growth) freezeAnswer(t *testing.T, frozen string) move.Options {
	t.Helper()
	o := g.moveOptions(t)
	cluster := o.Cluster
	answer, err := cluster.Request(t.Context(), frozen, nil)
	testenv.Must(t, err)
	o.Cluster = intercepted{cluster, func(ctx context.Context, subject string, data []byte) (*publisher.Msg, error) {
		if subject == frozen {
			return answer, nil
		}
		return cluster.Request(ctx, subject, data)
	}}
	return o
}

func (g *growth) testOutdatedList(t *testing.T) {
	ctx, streams := t.Context(), []string{"LISTED"}
	_, err := g.addStream(t, jetstream.StreamConfig{Name: "LISTED"}, 3).CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing"})
	testenv.Must(t, err)
	first, second := g.moveOptions(t), move.Options{}
	first.Print = func(_, line string) {
		if strings.HasPrefix(line, "switched") {
			second = g.freezeAnswer(t, "$JS.API.CONSUMER.LIST.LISTED")
		}
	}
	testenv.Must(t, move.Run(ctx, first, streams))
	var out string
	second.Print = func(_, line string) { out += line }
	testenv.Must(t, move.Run(ctx, second, streams))
	if _, err := g.cluster.Consumer(ctx, "LISTED", "billing"); err != nil || !strings.Contains(out, "billing") {
		t.Errorf("want that the consumer stays, and is named: %v; %s", err, out)
	}
}

// An earlier run has switched the stream, but an answer still shows a mirror that differs from the origin.
func (g *growth) testOutdatedMirror(t *testing.T) {
	origin := g.addStream(t, jetstream.StreamConfig{Name: "LAGGING"}, 3)
	switched := g.beginMove(t, origin)
	g.closeOrigin(t, origin)
	o := g.freezeAnswer(t, "$JS.API.STREAM.INFO.LAGGING")
	updateStream(t, g.cluster, switched)
	testenv.Must(t, origin.DeleteMsg(t.Context(), 2))
	o.MaxPause = 300 * time.Millisecond
	if err := move.Run(t.Context(), o, []string{"LAGGING"}); err == nil || strings.Contains(err.Error(), "delete the mirror") {
		t.Fatalf("error %v, want one that does not advise to delete the cluster's stream", err)
	}
	g.move(t, "LAGGING")
}
