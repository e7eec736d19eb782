package connect

import (
	"cmp"

	"vigil/internal/client"
)

// Tokens returns the tokens of the login and of the URLs. Some may be empty.
func (s Settings) Tokens() []string { return append(client.Tokens(s.URL), s.token()) }

// token returns the token of the login, "" without one. As in the nats tool, a user without a password is a token.
func (s Settings) token() string {
	if s.Password == "" && !s.isUserName {
		return cmp.Or(s.Token, s.User)
	}
	return s.Token
}
