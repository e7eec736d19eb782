package auth

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"

	"vigil/internal/nkey"
)

// ErrSeed means that a seed is missing or not valid, or that it belongs to an account, an operator or a server. The
// errors of this package wrap it.
var ErrSeed = errors.New("want the seed of a user's key, which begins with SU, as nsc and nk write it")

var (
	errNoSeed    = fmt.Errorf("found no seed: %w", ErrSeed)
	errMistyped  = fmt.Errorf("a letter is wrong or missing, copy the seed again: %w", ErrSeed)
	errOtherKind = fmt.Errorf("the key is an account's, an operator's or a server's: %w", ErrSeed)
)

// parseSeed decodes the seed of a user's key. The first five bits of the decoded seed are the letter S, and the next
// eight are the type of the key. The errors contain no part of the seed.
func parseSeed(text []byte) (ed25519.PrivateKey, error) {
	if len(text) == 0 {
		return nil, errNoSeed
	}
	body, ok := nkey.Decode(text)
	if !ok || len(body) != 2+ed25519.SeedSize {
		clear(body)
		return nil, errMistyped
	}
	defer clear(body)
	kind := body[0]&7<<5 | body[1]&0xf8>>3 // the last 3 bits of the first byte, and the first 5 of the second
	if body[0]&0xf8 != nkey.Seed || kind != nkey.User {
		return nil, errOtherKind
	}
	return ed25519.NewKeyFromSeed(body[2:]), nil
}

// publicKey returns the public key in its text form, "U…".
func publicKey(key ed25519.PrivateKey) string {
	return nkey.Encode(nkey.User, key.Public().(ed25519.PublicKey))
}

// sign returns the signature of a nonce in the encoding of CONNECT.
func sign(key ed25519.PrivateKey, nonce string) string {
	return base64.RawURLEncoding.EncodeToString(ed25519.Sign(key, []byte(nonce)))
}
