// Package safejwt decodes and validates JWTs with package jwt, and returns its panics as errors. That package
// panics for some malformed JWTs, and it reads a JWT before the broker can check whether the signer is trusted.
package safejwt

import (
	"cmp"
	"fmt"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// Decode calls a function such as [jwt.DecodeUserClaims].
func Decode[C jwt.Claims](decode func(string) (C, error), text string) (claims C, err error) {
	malformed := catchPanic(func() { claims, err = decode(text) })
	if malformed != nil {
		return claims, malformed
	}
	if err != nil {
		return claims, err
	}
	return claims, cmp.Or(CheckAlgorithm(claims.Claims().Issuer), CheckAlgorithm(claims.Claims().Subject))
}

// CheckAlgorithm returns an error for a post-quantum key or its ID. The libraries accept them, but the broker's logins do not.
func CheckAlgorithm(key string) error {
	if alg := nkeys.Algorithm(key); alg.IsPostQuantum() {
		return fmt.Errorf("%v keys are not supported: want an Ed25519 key", alg)
	}
	return nil
}

// Validate returns an error if the claims are invalid, expired or not valid yet.
func Validate(claims jwt.Claims) error {
	results := jwt.CreateValidationResults()
	malformed := catchPanic(func() { claims.Validate(results) })
	for _, issue := range results.Issues { // an issue names the claim, and a panic does not
		if issue.Blocking || issue.TimeCheck {
			return issue
		}
	}
	return malformed
}

// catchPanic calls read, which must take no lock and change no shared state.
func catchPanic(read func()) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the JWT is malformed: %v", cause)
		}
	}()
	read()
	return nil
}
