package login_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/broker/login"
	"vigil/internal/testenv"
)

// authority is an operator with two accounts.
type authority struct {
	t                       *testing.T
	operator                nkeys.KeyPair
	account, role, stranger nkeys.KeyPair
	operatorJWT, system     string
	accounts                login.Memory
}

func newAuthority(t *testing.T, revoked string) *authority {
	t.Helper()
	key, text := testenv.MustGet[nkeys.KeyPair](t), testenv.MustGet[string](t)
	a := &authority{
		t: t, operator: key(nkeys.CreateOperator()), account: key(nkeys.CreateAccount()),
		role: key(nkeys.CreateAccount()), stranger: key(nkeys.CreateAccount()), accounts: make(login.Memory),
	}
	operator := jwt.NewOperatorClaims(text(a.operator.PublicKey()))
	a.operatorJWT = text(operator.Encode(a.operator))

	account := jwt.NewAccountClaims(text(a.account.PublicKey()))
	account.Name = "shop"
	account.Limits.DisallowBearer = false
	account.Tags.Add("country:de")
	account.RevokeAt(revoked, time.Now().Add(time.Hour))
	role := jwt.NewUserScope()
	role.Key, role.Role = text(a.role.PublicKey()), "clerk"
	role.Template.Pub.Allow.Add("orders.{{tag(region)}}.{{name()}}", "{{account-tag(country)}}.>", "{{tag(none)}}.x")
	role.Template.Sub.Deny.Add("{{account-name()}}.secret")
	account.SigningKeys.AddScopedSigner(role)
	a.accounts[account.Subject] = text(account.Encode(a.operator))

	system := jwt.NewAccountClaims(text(key(nkeys.CreateAccount()).PublicKey()))
	a.accounts[system.Subject], a.system = text(system.Encode(a.operator)), system.Subject

	// An account that is signed by its own key, not by an operator.
	alone := jwt.NewAccountClaims(text(a.stranger.PublicKey()))
	a.accounts[alone.Subject] = text(alone.Encode(a.stranger))
	return a
}

// add creates an account, and returns its key.
func (a *authority) add(change func(*jwt.AccountClaims)) nkeys.KeyPair {
	a.t.Helper()
	key, text := testenv.MustGet[nkeys.KeyPair](a.t)(nkeys.CreateAccount()), testenv.MustGet[string](a.t)
	account := jwt.NewAccountClaims(text(key.PublicKey()))
	change(account)
	a.accounts[account.Subject] = text(account.Encode(a.operator))
	return key
}

// user returns a JWT for the user with the given key.
func (a *authority) user(key, signer nkeys.KeyPair, change func(*jwt.UserClaims)) string {
	a.t.Helper()
	text := testenv.MustGet[string](a.t)
	u := jwt.NewUserClaims(text(key.PublicKey()))
	u.Name = "ann"
	if signer == a.role {
		u.IssuerAccount = text(a.account.PublicKey())
		u.UserPermissionLimits = jwt.UserPermissionLimits{}
	}
	if change != nil {
		change(u)
	}
	return text(u.Encode(signer))
}

// whoIs returns the broker's information about a client's user, or nil if it refuses the login.
func whoIs(t *testing.T, url string, option nats.Option) any {
	t.Helper()
	nc, err := nats.Connect(url, option, nats.Timeout(testTimeout), nats.NoReconnect())
	if err != nil {
		return nil
	}
	defer nc.Close()
	inbox := nc.NewRespInbox()
	sub := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync(inbox))
	// A user may lack the permission for the request. The error is then compared instead.
	refused := make(chan error, 1)
	nc.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err })
	if err := nc.PublishRequest("$SYS.REQ.USER.INFO", inbox, nil); err != nil {
		t.Fatal(err)
	}
	answered := make(chan *nats.Msg, 1)
	go func() { // ends with the connection
		if m, err := sub.NextMsg(testTimeout); err == nil {
			answered <- m
		}
	}()
	var m *nats.Msg
	select {
	case err := <-refused:
		return err.Error()
	case m = <-answered:
	case <-time.After(testTimeout):
		t.Fatal("no answer")
	}
	var answer struct{ Data map[string]any }
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		t.Fatal(err)
	}
	delete(answer.Data, "account_name") // Vigil does not have the names
	delete(answer.Data, "user_name")
	return answer.Data
}
