package engine

import "vigil/broker"

// Account is the account that an engine serves.
type Account struct {
	Name string
	broker.StreamLimits
}
