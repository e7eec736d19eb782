//go:build slow

package access

import (
	"math/rand/v2"

	"github.com/nats-io/jwt/v2"
)

// A plan has all random choices of a seed. The account SHOP has streams, and exports "events.>" and the service
// "help". The account GUEST imports both, and the services for pull requests and acks.
type plan struct {
	Login         loginKind
	Domain        string
	Expiring      expiring
	ByReload      bool  // an additional reload sets the expiry; a user's expiry must outlast it
	Push          bool  // a push of the accounts' JWTs replaces each reload
	Before, After rules // of the reload
}

type loginKind string

const (
	byCertificate loginKind = "verify_and_map"
	byNKey        loginKind = "nkey"
	byJWT         loginKind = "operator"
)

// expiring names the JWTs that expire while clients are connected.
type expiring string

const (
	nothingExpires    expiring = ""
	userExpires       expiring = "user"    // ann
	accountExpires    expiring = "account" // GUEST
	activationsExpire expiring = "activations"
)

// rules are the choices that a reload can change.
type rules struct {
	Users        map[string]userRules
	Events, Help grant
}

type userRules struct {
	jwt.Permissions
	Removed       bool `json:",omitempty"` // with an operator: revoked
	OnlyWebSocket bool `json:",omitempty"`
	// The file names the user by Field of its certificate. If Rival is another field, that one names a second
	// user, which may not publish to "orders.new".
	Field, Rival certField `json:",omitempty"`
}

type certField string

const (
	email           certField = "email"
	dnsName         certField = "DNS"
	uri             certField = "URI"
	subject         certField = "subject"
	reversedSubject certField = "reversed subject"
)

// A grant is the permission of GUEST for an import. Without an operator, an invalid one leaves out the import.
type grant string

const (
	public       grant = "public"
	activated    grant = "activated"
	bySigningKey grant = "activated by a signing key"
	noToken      grant = "no token"
	revoked      grant = "revoked"
	allRevoked   grant = "revoked for all accounts"
	expired      grant = "expired"
	byStranger   grant = "signed by an unknown key"
)

func (g grant) isValid() bool { return g == public || g == activated || g == bySigningKey }

const (
	shop  = "SHOP"
	guest = "GUEST"
)

// consumerServices are public exports of SHOP.
var consumerServices = []string{"$JS.API.CONSUMER.MSG.NEXT.ORDERS.*", "$JS.ACK.ORDERS.>"}

// The users owner and visitor may do everything. The plan restricts the others.
var (
	restricted = []string{"ann", "bob", "gus"}
	accountOf  = map[string]string{"owner": shop, "ann": shop, "bob": shop, "visitor": guest, "gus": guest}
)

// newPlan returns the plan of a seed. Six consecutive seeds have each kind of login and of expiry.
func newPlan(seed uint64) plan {
	kinds := []plan{
		{Login: byCertificate},
		{Login: byNKey},
		{Login: byJWT},
		{Login: byJWT, Expiring: userExpires},
		{Login: byJWT, Expiring: accountExpires},
		{Login: byJWT, Expiring: activationsExpire},
	}
	p := kinds[seed%uint64(len(kinds))]
	r := rand.New(rand.NewPCG(seed, 0))
	p.Domain = oneOf(r, "", "hub", "hub")
	p.Before, p.After = randomRules(r), randomRules(r)
	// Not for an account: on a busy machine, its JWT could expire first, and the push would be refused.
	p.ByReload = (p.Expiring == userExpires || p.Expiring == activationsExpire) && r.IntN(2) == 0
	p.Push = p.Login == byJWT && r.IntN(2) == 0
	if p.Expiring == activationsExpire {
		p.Before.Events, p.Before.Help = activated, bySigningKey
	}
	if p.Login == byCertificate {
		p.chooseFields(r)
	}
	return p
}

func (p plan) chooseFields(r *rand.Rand) {
	for _, name := range restricted {
		field := oneOf(r, email, dnsName, uri, subject, reversedSubject)
		for _, users := range []map[string]userRules{p.Before.Users, p.After.Users} {
			u := users[name]
			u.Field, u.Rival = field, oneOf(r, "", "", "", "", email, dnsName, uri, subject)
			users[name] = u
		}
	}
}

func randomRules(r *rand.Rand) rules {
	randomGrant := func() grant {
		return oneOf(r, oneOf(r, public, activated, bySigningKey), oneOf(r, noToken, revoked, allRevoked, expired, byStranger))
	}
	users := make(map[string]userRules)
	for _, name := range restricted {
		users[name] = userRules{Permissions: randomPermissions(r), Removed: r.IntN(8) == 0, OnlyWebSocket: r.IntN(10) == 0}
	}
	return rules{Users: users, Events: randomGrant(), Help: randomGrant()}
}

// randomPermissions always allows inboxes, so each request gets a reply or an -ERR. No rule names the domain,
// because such a rule has an effect only at the broker.
func randomPermissions(r *rand.Rand) (p jwt.Permissions) {
	p.Pub.Deny = someOf(r, "orders.secret", "help", "$JS.ACK.>", "$JS.API.CONSUMER.MSG.NEXT.>",
		"$JS.API.STREAM.MSG.GET.>", oneOf(r, "$O.files.C.>", "$O.files.M.>", "$JS.API.CONSUMER.CREATE.>"))
	p.Sub.Deny = someOf(r, "orders.secret", "*.secret", "events.>", "$O.>")
	if r.IntN(3) == 0 {
		p.Pub.Allow = append(someOf(r, "orders.*", "help", "$JS.ACK.>", "$O.>"), "$JS.API.>")
	}
	if r.IntN(3) == 0 {
		p.Sub.Allow = append(someOf(r, "orders.>", "events.>", "push.*"), "_INBOX.>")
	}
	if r.IntN(5) == 0 {
		p.Resp = &jwt.ResponsePermission{MaxMsgs: 1}
	}
	return p
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func someOf(r *rand.Rand, choices ...string) (chosen []string) {
	for _, choice := range choices {
		if r.IntN(3) == 0 {
			chosen = append(chosen, choice)
		}
	}
	return chosen
}
