package engine

//vigil:pure

import (
	"strings"

	"vigil/broker"
)

// Account is the account that an engine serves.
type Account struct {
	Name string
	broker.StreamLimits
}

// storedName returns the name of a stream in the store: <account>/<stream>. Stream names contain no
// slash.
func (a *Account) storedName(stream string) string { return a.Name + "/" + stream }

// SplitStoredName is the reverse of storedName.
func SplitStoredName(storedName string) (account, stream string) {
	i := strings.LastIndexByte(storedName, '/')
	return storedName[:max(i, 0)], storedName[i+1:]
}

// LimitOr returns a configured limit in bytes. If it is 0, which means that it is not set, limitOr
// returns fallback. A negative limit becomes 0: such streams may use no space.
func LimitOr(configured, fallback int64) int64 {
	if configured == 0 {
		return fallback
	}
	return max(configured, 0)
}
