package broker

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"

	"vigil/broker/internal/monitor"
	"vigil/internal/wire"
)

// systemRequest is a request to the broker itself: a message to a subject below $SYS.REQ. The nats
// tool sends such requests, for example for "nats server info". The broker checks for them only when
// it looks up the route of a subject, so they do not slow down other messages.
type systemRequest struct {
	subject string
	from    requesters
	// acceptsID is set if the subject may have the server's ID in place of PING.
	acceptsID bool
	// name is the request's name in package monitor, which returns the answer, or in systemCommands.
	name string
	// acts is set if the request has an effect even without a reply subject.
	acts bool
	// account is set if the request is about this account only.
	account string
}

// requesters are the clients that may send a request.
type requesters uint8

const (
	anyAccount    requesters = iota
	systemAccount            // only clients of the system account, and of accounts that import the subject
	otherAccounts            // only clients of other accounts; the answer is about their own account
)

// systemRequests are all requests to the broker, except those for a [Registrar].
var systemRequests = []systemRequest{
	{subject: "$SYS.REQ.USER.INFO", name: monitor.UserInfoRequest},
	{subject: "$SYS.REQ.ACCOUNT.PING.CONNZ", from: otherAccounts, name: "CONNZ"},
	{subject: "$SYS.REQ.ACCOUNT.PING.STATZ", from: otherAccounts, name: monitor.StatzRequest},
	{subject: "$SYS.REQ.SERVER.PING.CONNZ", from: otherAccounts, name: "CONNZ"},
	{subject: "$SYS.REQ.SERVER.PING", from: systemAccount, name: monitor.StatszRequest},
	{subject: "$SYS.REQ.SERVER.PING.STATSZ", from: systemAccount, acceptsID: true, name: monitor.StatszRequest},
	{subject: "$SYS.REQ.SERVER.PING.IDZ", from: systemAccount, acceptsID: true, name: monitor.IDRequest},
	{subject: "$SYS.REQ.SERVER.PING.VARZ", from: systemAccount, acceptsID: true, name: "VARZ"},
	{subject: "$SYS.REQ.SERVER.PING.CONNZ", from: systemAccount, acceptsID: true, name: "CONNZ"},
	{subject: "$SYS.REQ.SERVER.PING.SUBSZ", from: systemAccount, acceptsID: true, name: "SUBSZ"},
	{subject: "$SYS.REQ.SERVER.PING.ACCOUNTZ", from: systemAccount, acceptsID: true, name: "ACCOUNTZ"},
	{subject: "$SYS.REQ.SERVER.PING.ROUTEZ", from: systemAccount, acceptsID: true, name: "ROUTEZ"},
	{subject: "$SYS.REQ.SERVER.PING.GATEWAYZ", from: systemAccount, acceptsID: true, name: "GATEWAYZ"},
	{subject: "$SYS.REQ.SERVER.PING.LEAFZ", from: systemAccount, acceptsID: true, name: "LEAFZ"},
	{subject: "$SYS.REQ.SERVER.PING.JSZ", from: systemAccount, acceptsID: true, name: "JSZ"},
	{subject: "$SYS.REQ.SERVER.PING.HEALTHZ", from: systemAccount, acceptsID: true, name: "HEALTHZ"},
}

// claimsRequest is used for all requests to the [Registrar], which chooses their subjects itself.
var claimsRequest = &systemRequest{acts: true}

// systemRequest returns the request to the broker that belongs to a subject. It returns nil if the
// subject has no request, or if clients of the account may not send it.
func (b *Broker) systemRequest(subj []byte, account string) *systemRequest {
	if !bytes.HasPrefix(subj, []byte("$SYS.")) {
		return nil
	}
	subject := string(subj)
	withPing := strings.Replace(subject, b.info.ServerID, "PING", 1) // the subject with PING in place of the server's ID
	system := account == b.cfg().SystemAccount
	for i := range systemRequests {
		r := &systemRequests[i]
		if r.from == systemAccount && !system || r.from == otherAccounts && system {
			continue
		}
		if subject == r.subject || r.acceptsID && withPing == r.subject {
			return r
		}
	}
	if !system {
		return nil
	}
	// A command must have this server's ID in its subject: PING would address all servers.
	name, toServer := strings.CutPrefix(withPing, "$SYS.REQ.SERVER.PING.")
	hasID := withPing != subject
	isCommand := systemCommands[name] != nil || name == reloadCommand && b.onReload != nil
	if toServer && hasID && isCommand {
		return &systemRequest{subject: subject, name: name, acts: true}
	}
	if b.isForRegistrar(subject) {
		return claimsRequest
	}
	return accountRequest(subject)
}

// accountRequest returns a request of the system account about another account, such as
// $SYS.REQ.ACCOUNT.<account>.CONNZ. It returns nil if the subject is not such a request.
func accountRequest(subject string) *systemRequest {
	rest, ok := strings.CutPrefix(subject, "$SYS.REQ.ACCOUNT.")
	account, name, _ := strings.Cut(rest, ".")
	if account == "PING" {
		account = "" // all accounts
	}
	if !ok || !slices.Contains([]string{"CONNZ", "SUBSZ", "JSZ", monitor.InfoRequest, monitor.StatzRequest}, name) {
		return nil
	}
	return &systemRequest{subject: subject, name: name, account: account}
}

// answer carries out a request to the broker, and sends the answers. account is the account in which the
// request was sent. If the client's account imports the subject, that is the exporting account, such as
// the system account.
func (p *publisher) answer(r *systemRequest, op *wire.Op, account string) {
	if op.Reply == nil && !r.acts {
		return
	}
	p.sendStaged() // register and monitorAnswer may wait, and a read loop must not wait with staged output
	var answers [][]byte
	switch {
	case r == claimsRequest:
		answers = p.register(op)
	case r.name == reloadCommand:
		answers = [][]byte{p.reload()}
	case r.acts:
		answers = [][]byte{p.client.broker.command(r.name, op.Payload())}
	default:
		answers = [][]byte{p.monitorAnswer(r, account, string(op.Payload()))}
	}
	for _, text := range answers {
		if op.Reply != nil {
			p.sendFromBroker(op.Reply, text)
		}
	}
}

// sendFromBroker sends a message of the broker itself.
func (p *publisher) sendFromBroker(subject, text []byte) {
	message := wire.Op{Kind: wire.Pub, Subject: subject, SizeText: strconv.AppendInt(nil, int64(len(text)), 10), Content: append(text, "\r\n"...)}
	p.deliverRoute(p.lookup(subject), &message, nil)
}

// monitorAnswer returns the monitor's answer to a request. Clients of the system account get data of all
// accounts, others only of their own.
func (p *publisher) monitorAnswer(r *systemRequest, account, payload string) (text []byte) {
	c := p.client
	from := monitor.Requester{Account: account, Info: c.userInfo}
	if from.Account == c.broker.cfg().SystemAccount {
		from.Account = r.account // "" for all accounts
	}
	c.runBlocking(func() { text = c.broker.monitor.Reply(r.name, payload, from) })
	return text
}

// userInfo returns the client's user, account and permissions.
func (c *client) userInfo() *monitor.UserInfo {
	id := c.identity.Load()
	info := &monitor.UserInfo{User: id.name(), Account: id.routes.account, AccountName: id.routes.account}
	if connect := c.connectInfo.Load(); connect != nil {
		info.User = connect.user
	}
	if id.user == nil {
		return info
	}
	if !id.user.Expires.IsZero() {
		info.Expires = time.Until(id.user.Expires).Truncate(time.Second)
	}
	if p := id.user.Permissions; p != nil {
		info.Permissions = &monitor.Permissions{Publish: monitor.Subjects(p.Publish), Subscribe: monitor.Subjects(p.Subscribe)}
		if r := id.permissions.responses; r != nil {
			info.Permissions.Responses = &monitor.Answers{Max: r.Max, Expires: r.Expires}
		}
	}
	return info
}
