package broker

import (
	"encoding/json"

	"vigil/broker/internal/delivery"
	"vigil/internal/protocol/wire"
)

// This file has most methods of [delivery.Host]: the calls from the delivery of a message to the rest of the broker.

func (c *client) InSystemAccount() bool { return c.inUse.account.name == c.broker.cfg().SystemAccount }

func (c *client) IsRequest(subject []byte) bool {
	return c.broker.system.findRequest(subject, c.inUse.account.name) != nil
}

func (c *client) AnswerRequest(op wire.Op) {
	account := c.inUse.account.name
	if r := c.broker.system.findRequest(op.Subject, account); r != nil { // a reload may have just removed it
		c.broker.system.answer(c, r, &op, account)
	}
}

func (c *client) LinksOf(subject, alias []byte) delivery.Links {
	from := c.inUse.account
	links := c.broker.accounts.linksOf(from, subject, alias)
	if len(links) == 0 {
		return nil
	}
	return &routeLinks{c.broker.accounts, c.broker.system, c, from, links, alias}
}

func (c *client) IsUnsafeReply(subject []byte) bool { return c.inUse.account.isUnsafeReply(subject) }

func (c *client) Refusal(subject []byte) []byte {
	return c.broker.participants.refusal(c.inUse.account.name, subject)
}

func (c *client) DescribeServer() json.RawMessage { return c.broker.monitor.DescribeServer() }

func (c *client) CountNoSubscribers(n uint64) { c.broker.clients.noSubscribers.Add(n) }

func (c *client) LogDenied(operation string, subject []byte) {
	c.broker.logins.warnOfSubject("not allowed to "+operation, c.logAttrs, subject)
}
