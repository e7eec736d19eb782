// Package safejwt decodes and validates JWTs with package jwt, and returns its panics as errors. That package
// panics for some malformed JWTs, and it reads a JWT before the broker can check whether the signer is trusted.
package safejwt

import (
	"fmt"

	"github.com/nats-io/jwt/v2"
)

// Decode calls a function such as [jwt.DecodeUserClaims].
func Decode[C jwt.Claims](decode func(string) (C, error), text string) (claims C, err error) {
	malformed := catchPanic(func() { claims, err = decode(text) })
	if malformed != nil {
		return claims, malformed
	}
	return claims, err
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
