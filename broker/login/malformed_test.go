package login_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/conf"
	"vigil/broker/login"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

// signer signs claims that package jwt would refuse or correct. Its key is fixed, so that a failure can be repeated.
type signer struct {
	pair nkeys.KeyPair
	key  string
}

func newSigner(kind nkeys.PrefixByte, seed byte) signer {
	pair, _ := nkeys.FromRawSeed(kind, bytes.Repeat([]byte{seed}, 32)) // fails only for another length
	key, _ := pair.PublicKey()
	return signer{pair, key}
}

var (
	theOperator = newSigner(nkeys.PrefixByteOperator, 1)
	theAccount  = newSigner(nkeys.PrefixByteAccount, 2)
	theExporter = newSigner(nkeys.PrefixByteAccount, 3)
	theRole     = newSigner(nkeys.PrefixByteAccount, 4)
	theUser     = newSigner(nkeys.PrefixByteUser, 5)

	keyNames = strings.NewReplacer("OPERATOR", theOperator.key, "ACCOUNT", theAccount.key, "EXPORTER", theExporter.key, "ROLE", theRole.key, "USER", theUser.key)
)

// sign returns a JWT with the keys in place of their names. It has version 1 if the claims begin with their type.
func (s signer) sign(claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	header, body := encode([]byte(`{"typ":"JWT","alg":"ed25519-nkey"}`)), encode([]byte(keyNames.Replace(claims)))
	signed := header + "." + body
	if strings.HasPrefix(claims, `{"type"`) {
		header, signed = encode([]byte(`{"typ":"JWT","alg":"ed25519"}`)), body
	}
	signature, _ := s.pair.Sign([]byte(signed)) // fails only without a seed
	return header + "." + body + "." + encode(signature)
}

// These are the indexes of a claimSet.
const (
	ofOperator = iota
	ofAccount
	ofExporter
	ofActivation
	ofUser
	ofRoleUser
	ofRemoval
	claimKinds
)

// claimSet has the claims of all JWTs for one broker.
type claimSet [claimKinds]string

var validClaims = claimSet{
	ofOperator: `{"iss":"OPERATOR","sub":"OPERATOR","exp":0,"nats":{"type":"operator","version":2,"signing_keys":["OPERATOR"],"assert_server_version":"2.10.0"}}`,
	ofAccount: `{"iss":"OPERATOR","sub":"ACCOUNT","iat":1,"exp":0,"name":"shop","nats":{"type":"account","version":2,
		"limits":{"conn":9,"subs":9,"payload":99,"imports":9,"tiered_limits":{"R1":{"mem_storage":9}}},"revocations":{"USER":1},
		"imports":[{"account":"EXPORTER","subject":"ask.*","local_subject":"q.$1","type":"service","token":"TOKEN","share":true},
			{"account":"EXPORTER","subject":"news.ACCOUNT","to":"in","type":"stream"}],
		"mappings":{"m.*":[{"subject":"q.{{wildcard(1)}}","weight":100}]},"trace":{"dest":"trace","sampling":1},
		"signing_keys":[{"kind":"user_scope","key":"ROLE","template":{"bearer_token":true,"pub":{"deny":["{{tag(a)}}.{{name()}}"]},"sub":{"allow":[">"]}}}]}}`,
	ofExporter: `{"iss":"OPERATOR","sub":"EXPORTER","exp":0,"nats":{"type":"account","version":2,"limits":{"exports":9,"wildcards":true},
		"exports":[{"subject":"ask.*","type":"service","token_req":true,"response_threshold":1000,"revocations":{"*":1},"service_latency":{"sampling":100,"results":"late"}},
			{"subject":"news.*","type":"stream","account_token_position":2}]}}`,
	ofActivation: `{"iss":"EXPORTER","sub":"ACCOUNT","iat":2,"exp":0,"nats":{"type":"activation","version":2,"subject":"ask.*","kind":"service"}}`,
	ofUser: `{"iss":"ACCOUNT","sub":"USER","iat":2,"exp":0,"nats":{"type":"user","version":2,"bearer_token":true,"subs":9,"payload":99,
		"pub":{"allow":[">"],"deny":["no"]},"sub":{"allow":[">"],"deny":["no group"]},"resp":{"max":1,"ttl":1000},"src":["127.0.0.0/8"],"times_location":"UTC",
		"times":[{"start":"00:00:00","end":"23:00:00"},{"start":"12:00:00","end":"11:00:00"}],"allowed_connection_types":["STANDARD"]}}`,
	ofRoleUser: `{"iss":"ROLE","sub":"USER","iat":2,"name":"ann","nats":{"type":"user","version":2,"issuer_account":"ACCOUNT","tags":["a:b"]}}`,
	ofRemoval:  `{"type":"generic","iss":"OPERATOR","sub":"OPERATOR","nats":{"accounts":["EXPORTER"]}}`,
}

// with returns a copy in which a part of one JWT is replaced.
func (c claimSet) with(kind int, part, replacement string) claimSet {
	c[kind] = strings.Replace(c[kind], part, replacement, 1)
	return c
}

func (c claimSet) accounts() login.Memory {
	account := strings.Replace(c[ofAccount], "TOKEN", theExporter.sign(c[ofActivation]), 1)
	return login.Memory{theAccount.key: theOperator.sign(account), theExporter.key: theOperator.sign(c[ofExporter])}
}

// use passes the JWTs to a broker in a configuration, in files, in logins and in requests. It returns the number of
// users that could publish.
func (c claimSet) use(t *testing.T) (published int) {
	dir, accounts, operatorJWT := t.TempDir(), c.accounts(), theOperator.sign(c[ofOperator])
	var preload string
	for key, text := range accounts {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, key+".jwt"), []byte(text), 0o600))
		preload += key + ": " + text + "\n"
	}
	path := filepath.Join(dir, "nats.conf")
	testenv.Must(t, os.WriteFile(path, fmt.Appendf(nil, "operator: %s\nresolver: MEMORY\nresolver_preload {%s}", operatorJWT, preload), 0o600))
	_, _ = conf.Read(path) // may refuse the JWTs
	operator, err := login.NewOperator(login.Kept{Directory: login.Directory(dir), Removable: true}, operatorJWT)
	if err != nil {
		return 0
	}
	b := start(t, broker.Config{Login: operator})
	for _, user := range []string{theAccount.sign(c[ofUser]), theRole.sign(c[ofRoleUser])} {
		if canPublish(t, b, user) {
			published++
		}
	}
	for _, text := range accounts {
		operator.Register("$SYS.REQ.CLAIMS.UPDATE", []byte(text))
	}
	operator.Register("$SYS.REQ.CLAIMS.DELETE", []byte(theOperator.sign(c[ofRemoval])))
	return published
}

// canPublish uses the permissions, the mapping and the import of a user. The broker must answer or close the connection.
func canPublish(t *testing.T, b *broker.Broker, user string) bool {
	conn := rawconn.Dial(t, b.Addr().String())
	defer conn.Close()
	testenv.Must(t, conn.SetDeadline(time.Now().Add(testTimeout)))
	_, err := io.WriteString(conn, `CONNECT {"jwt":"`+user+`"}`+"\r\nSUB > 1\r\nSUB * group 2\r\n"+
		"PUB m.a reply 0\r\n\r\nPUB reply 0\r\n\r\nPUB $SYS.REQ.USER.INFO reply 0\r\n\r\nPING\r\n")
	var line string
	for err == nil && line != "PONG\r\n" {
		line, err = conn.In.ReadString('\n')
	}
	if os.IsTimeout(err) {
		t.Error("the broker hangs")
	}
	return err == nil
}

var (
	// jsonValue matches a simple value, or a list or an object of simple values.
	jsonValue = regexp.MustCompile(`^("[^"]*"|[-\w]+|\[[^\[\]]*\]|\{[^{}]*\})[,}\]]`)
	oddValues = []string{
		`null`, `[null]`, `[]`, `{}`, `[{}]`, `{"":null}`, `true`, `false`, `0`, `1`, `-1`, `255`, `9223372036854775807`, `-9223372036854775808`,
		`""`, `" "`, `"."`, `"*"`, `">"`, `">.a"`, `"a b c"`, `"\t"`, `"a\r\nb"`, `"q.$0"`, `"q.$-1"`, `"{{}}"`, `"{{tag()}}"`, `"{{partition(0)}}"`,
		`"ACCOUNT"`, `"EXPORTER"`, `"service"`, `"stream"`, `"account"`,
	}
)

// replaceValue replaces a random value in claims by an odd one, mostly of the same type.
func replaceValue(random *rand.Rand, claims string) string {
	for {
		at := 1 + random.IntN(len(claims)-1)
		match := jsonValue.FindStringSubmatch(claims[at:])
		if match == nil || !strings.Contains(":[", claims[at-1:at]) {
			continue
		}
		odd := oddValues[random.IntN(len(oddValues))]
		if odd == "null" || (odd[0] == '"') == (claims[at] == '"') {
			return claims[:at] + odd + claims[at+len(match[1]):]
		}
	}
}

func TestNoJWTCrashesTheBroker(t *testing.T) {
	if n := validClaims.use(t); n != 2 {
		t.Fatalf("%d users can publish with the valid JWTs, want 2", n)
	}
	for seed := range testenv.Pick(claimKinds, 200, 3000) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random, claims, kind := rand.New(rand.NewPCG(uint64(seed), 0)), validClaims, seed%claimKinds
			for range 1 + random.IntN(2) {
				claims[kind] = replaceValue(random, claims[kind])
			}
			claims.use(t)
		})
	}
}

func FuzzJWT(f *testing.F) {
	for kind, claims := range validClaims {
		f.Add(uint8(kind), claims)
	}
	// Package jwt 2.8 panics for these two.
	f.Add(uint8(ofExporter), `{"iss":"OPERATOR","sub":"EXPORTER","nats":{"type":"account","version":2,"limits":{"exports":1},"exports":[null]}}`)
	f.Add(uint8(ofRemoval), `{"type":"generic","iss":"OPERATOR"}`)
	f.Fuzz(func(t *testing.T, kind uint8, text string) {
		claims := validClaims
		claims[kind%claimKinds] = text
		claims.use(t)
	})
}

func (c claimSet) operator(t *testing.T) *login.Operator {
	return testenv.MustGet[*login.Operator](t)(login.NewOperator(c.accounts(), theOperator.sign(c[ofOperator])))
}

// With a time in the past, the broker would load the account in an endless loop.
func TestLargestExpiryIsInTheFuture(t *testing.T) {
	operator := validClaims.with(ofAccount, `"exp":0`, `"exp":9223372036854775807`).operator(t)
	found := testenv.MustGet[*broker.FoundAccount](t)(operator.FindAccount(t.Context(), theAccount.key))
	if time.Until(found.Changes) <= 0 {
		t.Errorf("the account changes at %v", found.Changes)
	}
}

func TestTemplateHasLimitedLength(t *testing.T) {
	claims := validClaims.with(ofAccount, "{{name()}}", strings.Repeat("{{name()}}", 100)).with(ofRoleUser, "ann", strings.Repeat("n", 100))
	_, err := claims.operator(t).Login(t.Context(), &broker.Credentials{JWT: theRole.sign(claims[ofRoleUser])})
	if err == nil || !strings.Contains(err.Error(), "longer than") {
		t.Errorf("got %v, want an error about the length", err)
	}
}
