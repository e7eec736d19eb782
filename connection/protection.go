package connection

import (
	"errors"
	"strconv"
)

// Protection shows whether the subscriptions with subscriber.Redundant would miss messages if their server failed now.
// It is the type of Status.Protection.
type Protection uint8

// The values of Protection.
const (
	// ProtectionOff: there is no subscription with Redundant.
	ProtectionOff Protection = iota
	// ProtectionPending: a subscription is new, and the client is subscribing at a second server. That usually takes a
	// quarter of a second.
	ProtectionPending
	// Protected: a second server brings all messages of these subscriptions, too.
	Protected
	// Unprotected: at least one of these subscriptions depends on one server. Status.ProtectionErr has the reason.
	Unprotected
)

var protectionNames = [...]string{
	ProtectionOff: "off", ProtectionPending: "pending", Protected: "protected", Unprotected: "unprotected",
}

// String returns the value in lower case: "protected".
func (p Protection) String() string {
	if int(p) < len(protectionNames) {
		return protectionNames[p]
	}
	return "Protection(" + strconv.Itoa(int(p)) + ")"
}

// The reasons why a subscription with subscriber.Redundant is not protected. Compare Status.ProtectionErr and Event.Err
// with them by errors.Is. If the second server refuses a subscription, the reason is a *PermissionError instead.
var (
	// ErrNoCluster: the server is not in a cluster, so no other server has the same messages.
	ErrNoCluster = errors.New("the server is not in a cluster")
	// ErrNoSecondServer: the client is not subscribed at a second server at the moment. It keeps trying. If a server
	// has refused the login, the reason wraps this error and that of the server.
	ErrNoSecondServer = errors.New("no connection to a second server of the cluster")
	// ErrMainBehind: the server in use answers, but only the second server brings some of the messages. The client holds
	// them. If that continues for 10 s, and the second server has brought all other messages, too, the client changes to it,
	// and delivers them. Otherwise it discards them, and an EventLinesDiffer has their deaf window.
	ErrMainBehind = errors.New("messages arrive only from the second server; a route of the cluster may be down")
	// ErrSecondBehind: the second server answers, but lacks messages that the server in use has brought.
	ErrSecondBehind = errors.New("messages do not arrive from the second server; a route of the cluster may be down")
	// ErrEqualMessages: the client could not tell new messages from copies, because their content is equal. It may have
	// dropped some. An EventLinesDiffer has their deaf window.
	ErrEqualMessages = errors.New("a new message may have been mistaken for the copy of an equal one; a Nats-Msg-Id header prevents that")
)
