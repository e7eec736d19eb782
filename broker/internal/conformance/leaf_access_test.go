//go:build slow

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/broker/conf"
	"vigil/internal/testenv"
)

// The leaf logs in with a credentials file. Its own account has a JWT, too, and no clients at first.
func TestLeafWithOperator(t *testing.T) {
	newKey := func(pair nkeys.KeyPair, err error) (nkeys.KeyPair, string) {
		testenv.Must(t, err)
		public, _ := pair.PublicKey()
		return pair, public
	}
	encode := func(claims jwt.Claims, issuer nkeys.KeyPair) string {
		text, err := claims.Encode(issuer)
		testenv.Must(t, err)
		return text
	}
	write := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	operator, operatorName := newKey(nkeys.CreateOperator())
	account, accountName := newKey(nkeys.CreateAccount())
	user, userName := newKey(nkeys.CreateUser())
	seed, _ := user.Seed()
	text, err := jwt.FormatUserConfig(encode(jwt.NewUserClaims(userName), account), seed)
	testenv.Must(t, err)
	creds, claims := write(string(text)), jwt.NewAccountClaims(accountName)
	trust := func() string {
		return fmt.Sprintf("operator: %s\nresolver: MEMORY\nresolver_preload: {%s: %s}\n",
			encode(jwt.NewOperatorClaims(operatorName), operator), accountName, encode(claims, operator))
	}
	hub := startHub(t, trust(), "")
	login := fmt.Sprintf("credentials: %q", creds)

	file, err := conf.Read(write(trust() + hub.remote("", login)))
	if err == nil {
		t.Errorf("a remote without an account is accepted: %+v", file.Broker.LeafRemotes)
	} else if !strings.Contains(err.Error(), "want an account") {
		t.Error(err)
	}

	claims.AddMapping("old", jwt.WeightedMapping{Subject: "new"})
	b, _ := startLeaf(t, leafConfig(t, trust()+hub.remote("", login+", account: "+accountName)))
	if !testenv.Poll(func() bool {
		a, err := hub.LookupAccount(accountName)
		return err == nil && a.SubscriptionInterest("old")
	}) {
		t.Error("the leaf has not announced the mapping of its account")
	}
	nc, err := nats.Connect(b.URL(), nats.UserCredentials(creds), nats.Timeout(patience))
	testenv.Must(t, err)
	defer nc.Close()
	if name := nc.ConnectedClusterName(); name != nc.ConnectedServerName() {
		t.Errorf("INFO has the cluster %q, want the server's name", name)
	}
}

// The hub would close the connection if it got these subscriptions.
func TestLeafDoesNotAnnounceForbiddenLiteralSubscriptions(t *testing.T) {
	hub := startHub(t, `no_auth_user: app
		accounts { A { users [ {user: app, password: x}, {user: edge, password: x, permissions { subscribe: ["sync.*", "_INBOX.>"] } } ] } }`, "")
	b, log := startLeaf(t, leafConfig(t, hub.remote("edge:x@", "")))
	p := newLeafPair(t, b.URL(), hub.ClientURL())
	p.subscribe(p.leaf, "$JS.ACK.x", "")
	p.subscribe(p.leaf, "_R_.x", "")
	p.sync()
	if strings.Contains(log.String(), "lost the hub") {
		t.Errorf("the hub has closed the connection:\n%s", log)
	}
}
