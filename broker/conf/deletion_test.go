//go:build slow

package conf

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/internal/testenv/natsclient"
)

// deletion is a configuration file with a directory of JWTs, and a preloaded account to delete.
type deletion struct {
	*jwtSetup
	shop      nkeys.KeyPair
	key, old  string // of shop; old is its preloaded JWT
	dir, path string
}

func newDeletion(t *testing.T, resolver string) *deletion {
	d := &deletion{shop: must(nkeys.CreateAccount()), dir: t.TempDir()}
	d.jwtSetup, _ = newOperatorFile(t)
	d.key, d.old = must(d.shop.PublicKey()), d.issue()
	operator := must(jwt.NewOperatorClaims(must(d.operator.PublicKey())).Encode(d.operator))
	d.path = write(t, "nats.conf", fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver {dir: %q, %s}\nresolver_preload {\n%s%s: %s\n}\njetstream {store_dir: %q}",
		operator, must(d.system.PublicKey()), d.dir, resolver, d.preload(d.system, func(*jwt.AccountClaims) {}), d.key, d.old, t.TempDir()))
	return d
}

func (d *deletion) issue() string { return d.account(d.shop, func(*jwt.AccountClaims) {}) }

func (d *deletion) request() string {
	request := jwt.NewGenericClaims(must(d.operator.PublicKey()))
	request.Data["accounts"] = []string{d.key}
	return must(request.Encode(d.operator))
}

// register reads the file, like a reload, and returns the answer to a request as text.
func (d *deletion) register(operation, payload string) string {
	answer, _ := must(Read(d.path)).Broker.Login.(broker.Registrar).Register("$SYS.REQ.CLAIMS."+operation, []byte(payload))
	return fmt.Sprint(answer.Data, answer.Error)
}

// expectExists reads the file, like a reload, and checks whether the account exists.
func (d *deletion) expectExists(when string, want bool) {
	d.t.Helper()
	_, err := must(Read(d.path)).Broker.Login.(broker.AccountFinder).FindAccount(d.t.Context(), d.key)
	isListed := strings.Contains(d.register("LIST", ""), d.key)
	if (err == nil) != want || isListed != want {
		d.t.Errorf("%s: %v, listed %v; want that the account exists: %v", when, err, isListed, want)
	}
}

const softDelete = "type: full, allow_delete: true"

// Both servers keep the users out, whichever of them has deleted the account. A second start opens the same directory.
func TestDeletionSurvivesRestart(t *testing.T) {
	t.Parallel()
	servers := map[string]func(*testing.T, string) (string, func()){"Vigil": serveVigil, "nats-server": serveStock}
	for _, names := range [][2]string{{"Vigil", "Vigil"}, {"nats-server", "Vigil"}, {"Vigil", "nats-server"}} {
		d := newDeletion(t, softDelete)
		var stop func()
		d.url, stop = servers[names[0]](t, d.path)
		d.ask(d.connect(d.system), "$SYS.REQ.CLAIMS.UPDATE "+d.old)
		d.connect(d.shop)
		d.ask(d.connect(d.system), "$SYS.REQ.CLAIMS.DELETE "+d.request())
		stop()
		d.url, _ = servers[names[1]](t, d.path)
		answer := must(d.connect(d.system).Request("$SYS.REQ.CLAIMS.UPDATE", []byte(d.old), testTimeout))
		if !strings.Contains(string(answer.Data), "was deleted") {
			t.Errorf("%v: the push of the old JWT gets %s", names, answer.Data)
		}
		if names[1] == "nats-server" { // it would search other servers for the account, until a timeout
			continue
		}
		if nc, err := natsclient.Connect(d.url, d.user(d.shop), nats.NoReconnect()); err == nil {
			nc.Close()
			t.Errorf("%v: a user of the deleted account can connect", names)
		}
	}
}

func TestOnlyNewerJWTUndoesDeletion(t *testing.T) {
	for _, resolver := range []string{softDelete, softDelete + ", hard_delete: true", "type: cache"} {
		synctest.Test(t, func(t *testing.T) {
			d := newDeletion(t, resolver)
			earlyRequest := d.request()
			time.Sleep(time.Second)
			neverPushed := d.issue()
			time.Sleep(time.Second)
			d.register("DELETE", d.request())
			d.register("DELETE", earlyRequest) // must not move the deletion back
			for _, text := range []string{d.old, neverPushed, d.issue()} {
				if answer := d.register("UPDATE", text); !strings.Contains(answer, "push the new JWT") {
					t.Errorf("%s: the push gets %s", resolver, answer)
				}
			}
			d.expectExists(resolver+": after old pushes", false)
			time.Sleep(time.Second)
			newer := d.issue()
			d.register("UPDATE", newer)
			d.expectExists(resolver+": after a newer push", true)
			d.register("DELETE", earlyRequest) // as from a signer whose clock is late
			d.register("UPDATE", newer)
			d.expectExists(resolver+": after the second deletion", false)
		})
	}
}

// A directory may have only the renamed JWT of a deleted account, or both files.
func TestDeletionWithoutTime(t *testing.T) {
	d := newDeletion(t, softDelete)
	file := filepath.Join(d.dir, d.key+".jwt")
	must(0, os.WriteFile(file+".deleted", []byte(d.old), 0o600))
	d.expectExists("with the renamed JWT", false)
	must(0, os.WriteFile(file, []byte(d.old), 0o600))
	d.expectExists("with both files", true)
}

func TestDeletionThatCannotBeRecorded(t *testing.T) {
	d := newDeletion(t, softDelete)
	record := filepath.Join(d.dir, d.key+".jwt.deleted-at")
	must(0, os.Mkdir(record, 0o700)) // no file can replace it, not even for root
	if answer := d.register("DELETE", d.request()); !strings.Contains(answer, "repeat the deletion") {
		t.Errorf("the deletion gets %s", answer)
	}
	must(0, os.Remove(record))
	d.expectExists("without a record on disk", false)
	d.register("DELETE", d.request())
	must(os.Stat(record))
}
