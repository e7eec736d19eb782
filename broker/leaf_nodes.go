package broker

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"vigil/broker/internal/closing"
)

// leafNode is a server that has connected to the leaf port. Its fields never change.
type leafNode struct {
	*leafConn
	creds      *Credentials
	admittedAs *identity
	ownAccount string // the name of the account in the leaf node
}

// maxLeafNodes limits the connected leaf nodes. Each of them gets every change of its account's subscriptions,
// and may have MaxPending bytes of output.
const maxLeafNodes = 1024

// leafNodes returns the connected leaf nodes. The caller must not change the slice.
func (ls *leaves) leafNodes() []*leafNode {
	if list := ls.accepted.Load(); list != nil {
		return *list
	}
	return nil
}

// addLeafNode adds a leaf node that has logged in, and closes its earlier connection.
func (ls *leaves) addLeafNode(n *leafNode) *closing.Violation {
	ls.mu.Lock()
	others := ls.leafNodes()
	var refusal *closing.Violation
	switch {
	case len(others) >= maxLeafNodes:
		refusal = &closing.Violation{Text: closing.TextMaxConnections, Cause: fmt.Errorf("%d leaf nodes are connected", maxLeafNodes)}
	case !n.allowedBy(ls.settings.Load()): // a later reload finds n in the list
		refusal = loginRefused(errors.New("a reload has changed the user during the login"))
	default:
		list := append(slices.Clip(others), n)
		ls.accepted.Store(&list)
	}
	ls.mu.Unlock()
	if refusal != nil {
		return refusal
	}
	for _, old := range others {
		if n.replaces(old) {
			old.closeWithErr(string(closing.ReplacedByNewer), closing.ReplacedByNewer)
		}
	}
	ls.log.Info("a leaf node has connected", n.logAttrs()...)
	ls.system.publishAccountEvent(n.account.name, "CONNECT", n.describeLeafConn)
	return nil
}

func (ls *leaves) removeLeafNodeLocked(lc *leafConn) {
	list := slices.DeleteFunc(slices.Clone(ls.leafNodes()), func(n *leafNode) bool { return n.leafConn == lc })
	ls.accepted.Store(&list)
}

// replaces reports whether two connections come from the same server, and connect the same accounts.
func (n *leafNode) replaces(old *leafNode) bool {
	return n.info.Name != "" && n.info.Name == old.info.Name && n.Cluster == old.Cluster &&
		n.account == old.account && n.ownAccount != "" && n.ownAccount == old.ownAccount
}

// reauthorize closes the connections that new settings do not allow.
func (ls *leaves) reauthorize(s *settings) {
	ls.mu.Lock() // see addLeafNode
	nodes := ls.leafNodes()
	ls.mu.Unlock()
	for _, n := range nodes {
		if !n.allowedBy(s) {
			n.closeWithErr(closing.TextAuthorization, closing.Unauthorized)
			n.Out.Seal() // its read loop removes its subscriptions only later
		}
	}
}

// allowedBy reports whether the leaf node's login gives the same user and limits with s. It needs no password
// check, because the Proof must be the same, too.
func (n *leafNode) allowedBy(s *settings) bool {
	if t := s.cfg.LeafPort.TLS; t != nil {
		state := n.creds.TLS
		if state == nil || !t.allowsCert(state) || t.verifiesClients() && len(state.VerifiedChains) == 0 {
			return false
		}
	}
	u := s.leafGuest
	if l := s.leafLogins; l != nil && l.isNoAuthUser(n.creds) {
		u = l.noAuthUser
	} else if l != nil {
		u = l.claimedUser(n.creds)
	}
	old, id := n.admittedAs, s.identities[u]
	return id != nil && reflect.DeepEqual(u, old.user) && s.cfg.checkLeafUser(u) == nil &&
		id.account == old.account && id.maxPayload == old.maxPayload && id.MaxSubscriptions == old.MaxSubscriptions
}
