package conf

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"vigil/internal/testenv"
)

// With such a file, the broker would start, and refuse each login.
func TestPostQuantumKeysAreRefused(t *testing.T) {
	newKey := func(kind nkeys.PrefixByte) (nkeys.KeyPair, string) {
		pair := testenv.MustGet[nkeys.KeyPair](t)(nkeys.CreatePairWithAlg(kind, nkeys.AlgMLDSA44))
		return pair, testenv.MustGet[string](t)(pair.PublicKey())
	}
	_, user := newKey(nkeys.PrefixByteUser)
	pair, operator := newKey(nkeys.PrefixByteOperator)
	token := testenv.MustGet[string](t)(jwt.NewOperatorClaims(operator).Encode(pair))
	for format, value := range map[string]string{
		"authorization {users: [{nkey: %q}]}":              user,
		"leafnodes {port: 7422, authorization {nkey: %q}}": user,
		"resolver: MEMORY, trusted_keys: [%q]":             operator,
		"resolver: MEMORY, operator: %q":                   token,
	} {
		_, err := Read(write(t, "nats.conf", fmt.Sprintf(format, value)))
		if err == nil || !strings.Contains(err.Error(), "want an Ed25519 key") {
			t.Errorf("%s: %v", format, err)
		}
	}
}
