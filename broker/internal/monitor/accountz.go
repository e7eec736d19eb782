package monitor

import (
	"fmt"
	"net/url"
	"time"

	"vigil/broker/internal/service"
)

// accountz is the answer to /accountz, with nats-server's fields: the names of all accounts, or
// details of one.
type accountz struct {
	ID            string       `json:"server_id"`
	Now           time.Time    `json:"now"`
	SystemAccount string       `json:"system_account,omitempty"`
	Accounts      []string     `json:"accounts,omitempty"`
	Account       *accountInfo `json:"account_detail,omitempty"`
}

type accountInfo struct {
	Name      string    `json:"account_name"`
	NameTag   string    `json:"name_tag,omitempty"`
	Issuer    string    `json:"issuer_key,omitempty"`
	Updated   time.Time `json:"update_time"`
	IsSystem  bool      `json:"is_system,omitempty"`
	Expired   bool      `json:"expired"`
	Complete  bool      `json:"complete"`
	JetStream bool      `json:"jetstream_enabled"`
	Leafs     int       `json:"leafnode_connections"`
	Clients   int       `json:"client_connections"`
	Subs      uint32    `json:"subscriptions"`
	Rules
}

// accountz returns the answer to /accountz: details of the account name, or the names of all
// accounts if name is "".
func (m *Monitor) accountz(name string) (*accountz, error) {
	v := m.source.Varz()
	answer := &accountz{ID: m.server.ID, Now: now(), SystemAccount: v.SystemAccount}
	for _, a := range m.accounts(true) {
		answer.Accounts = append(answer.Accounts, a.Account)
		if name != "" && a.Account == name {
			answer.Account = &accountInfo{
				Name: name, NameTag: a.NameTag, Updated: v.ConfigLoadTime, IsSystem: name == v.SystemAccount, Complete: true,
				Clients: a.Conns, Leafs: a.Leafs, Subs: a.NumSubs,
			}
			if a.Rules != nil {
				answer.Account.Rules = a.Rules()
			}
			if r := m.source.Streams(service.StreamQuery{Account: name, Limit: 1}); r != nil {
				answer.Account.JetStream = len(r.Accounts) > 0
			}
			if a.Issuer != nil {
				answer.Account.Issuer = a.Issuer()
			}
		}
	}
	if name == "" {
		return answer, nil
	}
	answer.Accounts = nil
	if answer.Account == nil {
		return nil, fmt.Errorf("Account %s does not exist", name)
	}
	return answer, nil
}

// accstatz is the answer to /accstatz, with nats-server's fields: the statistics of accounts.
type accstatz struct {
	ID       string     `json:"server_id"`
	Now      time.Time  `json:"now"`
	Accounts []*Account `json:"account_statz"`
}

func (m *Monitor) accstatz(q url.Values) (*accstatz, error) {
	p := query{values: q}
	unused := p.boolean("unused")
	return &accstatz{ID: m.server.ID, Now: now(), Accounts: m.accounts(unused)}, p.err
}
