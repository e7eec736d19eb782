package broker

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"
)

// A Hasher is a [Proof] that compares a password, or a token, with a slow hash. The result must
// depend only on the password or token. The broker remembers the result until the next
// [Broker.Reload]. So the hash is compared only once, and a client that connects again does not
// wait.
type Hasher interface {
	// Hashes does nothing. A Proof that has this method is a Hasher.
	Hashes()
}

// checkedPasswords remembers which passwords were compared with a hash, and whether they were
// correct. It does not store the passwords, but their HMACs. The key of the HMACs is random and
// exists only in this process.
type checkedPasswords struct {
	key [sha256.Size]byte

	mu       sync.Mutex
	results  map[[sha256.Size]byte]bool // by HMAC: whether the password is correct
	failures map[source]time.Time       // when the last wrong password came from there
}

// source identifies where wrong passwords come from: the user that the client wants to log in as,
// and the client's IP address.
type source struct {
	user *User
	ip   string
}

const (
	// maxChecked limits the memory for wrong passwords to a few megabytes. Each one costs
	// a slow check, so it takes hours to reach the limit.
	maxChecked = 1 << 16
	// A wrong password for a user delays further logins as this user from the same address. For
	// failurePenalty, new passwords are only checked when no other client waits for a check.
	failurePenalty = 10 * time.Second
)

func newCheckedPasswords() *checkedPasswords {
	p := &checkedPasswords{results: make(map[[sha256.Size]byte]bool), failures: make(map[source]time.Time)}
	rand.Read(p.key[:]) // never fails: crypto/rand ends the program instead
	return p
}

// id returns the HMAC of the user's name and the password or token in c. u is nil if there is no
// user with the name that the client gives.
func (p *checkedPasswords) id(u *User, c *Credentials) (id [sha256.Size]byte) {
	name := c.name()
	if u != nil {
		name = u.Name
	}
	mac := hmac.New(sha256.New, p.key[:])
	fmt.Fprintf(mac, "%q %q %q", name, c.Password, c.Token)
	mac.Sum(id[:0])
	return id
}

// known returns the result of an earlier check: whether the password in c is correct. If there was
// no earlier check, known is false.
func (p *checkedPasswords) known(u *User, c *Credentials) (correct, known bool) {
	id := p.id(u, c)
	p.mu.Lock()
	defer p.mu.Unlock()
	correct, known = p.results[id]
	return correct, known
}

// remember stores the result of a check.
func (p *checkedPasswords) remember(u *User, c *Credentials, correct bool, now time.Time) {
	id := p.id(u, c)
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.results) >= maxChecked {
		clear(p.results)
		clear(p.failures)
	}
	p.results[id] = correct
	// Logins with unknown names need no record: they always wait for all others, see slowLast.
	if !correct && u != nil {
		p.failures[source{u, c.IP}] = now
	}
}

// failedLately reports whether a wrong password for the user has recently come from ip.
func (p *checkedPasswords) failedLately(u *User, ip string, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, ok := p.failures[source{u, ip}]
	return ok && now.Sub(last) < failurePenalty
}
