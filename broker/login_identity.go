package broker

import "vigil/broker/internal/delivery"

// identity is the user that a client has logged in as, with its account, permissions and limits.
// Clients with the same user may share an identity, so its fields never change. Instead, a client
// gets another identity.
type identity struct {
	user    *User // nil without a login
	inUsers bool  // user is in Config.Users
	account *accountState
	// Grant has the permissions, and the lowest of the limits for subscriptions: that of the broker, the account or the user.
	delivery.Grant
	// mustLogIn is set for a client that has not logged in yet.
	mustLogIn bool
	// maxPayload is the lowest of these three limits, too. 0 allows only empty messages.
	maxPayload int
	// These limit the connections of the account and of the user. 0 is no limit, and a negative
	// value allows none.
	maxAccountConns, maxUserConns int
}

// name returns the user's name, "" without a login.
func (id *identity) name() string {
	if id.user == nil {
		return ""
	}
	return id.user.Name
}
