package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// This file lists streams with JetStream's API, for users who get no answer to jsz.

// AskStreams adds the streams of the user's account that store or copy subject, unless the servers have
// answered jsz. It is needed for a user outside the system account, and with earlier versions of Vigil's
// broker.
func (s *Snapshot) AskStreams(ctx context.Context, ask Ask, subject string) {
	answered := slices.ContainsFunc(s.Servers, func(server Server) bool { return server.answeredJSZ })
	if len(s.Servers) == 0 || s.Account == "" || answered {
		return
	}
	streams, err := ownStreams(ctx, ask, subject, s.Account)
	s.Servers[0].Streams = streams // the choice of server does not matter: checkStreams reads the streams of all servers
	if err != nil {
		s.addGap(fmt.Sprintf("the streams and consumers (%v)", err), "check that the user may publish to $JS.API.>, and that most servers of the cluster run; or pass a longer --timeout")
	}
	if len(streams) > 0 {
		s.askAccountLimits(ctx, ask, streams)
	}
}

// askAccountLimits sets the account's quota in streams. JetStream's API does not report the limits of the server.
func (s *Snapshot) askAccountLimits(ctx context.Context, ask Ask, streams []Stream) {
	var replies [][]byte
	if s.MayPublish(accountInfoAPI) { // otherwise the server would log a violation
		replies, _ = ask(ctx, accountInfoAPI, "") // an error is the same as no answer
	}
	var info accountInfo
	full := "the account or the server"
	if len(replies) > 0 && json.Unmarshal(replies[0], &info) == nil && info.Error == nil {
		full = "the server"
	}
	s.Unseen = append(s.Unseen, "whether "+full+" has space for more messages; "+seeAllAccounts)
	for i := range streams {
		streams[i].accountQuota = info.quotaFor(&streams[i])
	}
}

const (
	streamListAPI  = "$JS.API.STREAM.LIST"
	accountInfoAPI = "$JS.API.INFO"
)

// JetStream's error codes if it is turned off for the server or the account. There are no streams then.
const (
	codeNotEnabled           = 10076
	codeNotEnabledForAccount = 10039
)

// listPage is a page of a list from JetStream's API.
type listPage struct {
	Total     int        `json:"total"`
	Streams   []Stream   `json:"streams"`
	Consumers []Consumer `json:"consumers"`
	Missing   []string   `json:"missing"` // names of elements whose leader did not answer
	Error     *apiError  `json:"error"`
}

// askList returns all elements of a list. Servers send a list in pages; the function elements returns the
// elements of one page. With an error, askList returns the elements that it has got.
func askList[T any](ctx context.Context, ask Ask, api, subject string, elements func(listPage) []T) (all []T, err error) {
	var missing []string
	for {
		request, err := json.Marshal(struct {
			Offset  int    `json:"offset"`
			Subject string `json:"subject,omitempty"`
		}{len(all) + len(missing), subject})
		if err != nil {
			return all, err
		}
		replies, err := ask(ctx, api, string(request))
		if len(replies) == 0 {
			return all, err // without responders, the server has no JetStream
		}
		var page listPage
		if err := json.Unmarshal(replies[0], &page); err != nil {
			return all, err
		}
		if e := page.Error; e != nil && e.Code != codeNotEnabled && e.Code != codeNotEnabledForAccount {
			return all, e
		}
		more := elements(page)
		all, missing = append(all, more...), append(missing, page.Missing...)
		if len(more)+len(page.Missing) == 0 || len(all)+len(missing) >= page.Total {
			break
		}
	}
	if len(missing) > 0 {
		return all, errors.New("no answer for " + printable(strings.Join(missing, ", ")))
	}
	return all, nil
}

// ownStreams returns the streams of the user's account that store or copy subject, with their consumers. With
// an error, it returns those that it has got.
func ownStreams(ctx context.Context, ask Ask, subject, account string) (streams []Stream, err error) {
	elements := func(p listPage) []Stream { return p.Streams }
	listed, err := askList(ctx, ask, streamListAPI, subject, elements)
	if len(listed) > 0 && err == nil { // mirrors and sources are only in the complete list
		var all []Stream
		all, err = askList(ctx, ask, streamListAPI, "", elements)
		listed = append(listed, all...) // findHolders skips the second copy of a stream
	}
	candidates := make([]*Stream, len(listed))
	for i := range listed {
		listed[i].Account, candidates[i] = account, &listed[i]
	}
	for _, h := range findHolders(candidates, map[string][]string{account: {subject}}) {
		consumers, listErr := askList(ctx, ask, "$JS.API.CONSUMER.LIST."+h.stream.name(), "", func(p listPage) []Consumer { return p.Consumers })
		if err == nil {
			err = listErr
		}
		for i := range consumers {
			// This answer is from the consumer's leader, whichever server that is.
			if c := &consumers[i]; c.Cluster != nil && c.Cluster.Leader != "" {
				c.Cluster = nil
			}
		}
		h.stream.Consumers = consumers
		streams = append(streams, *h.stream)
	}
	return streams, err
}

// accountInfo is JetStream's answer about the user's account.
type accountInfo struct {
	tier
	Tiers map[string]tier `json:"tiers"` // by the number of replicas, such as "R3"
	Error *apiError       `json:"error"`
}

// tier has the usage and the limits of an account, or of its streams with one number of replicas.
type tier struct {
	usage
	Limits storageLimits `json:"limits"`
}

// quotaFor returns the account's quota for s. The limit of a tier is for one replica, but its usage is that of all.
func (a *accountInfo) quotaFor(s *Stream) quota {
	replicas := max(s.Config.Replicas, 1)
	t, hasTier := a.Tiers[fmt.Sprint("R", replicas)]
	if !hasTier {
		return s.Config.quotaIn(a.usage, a.Limits)
	}
	q := s.Config.quotaIn(t.usage, t.Limits)
	q.limit *= replicas
	return q
}
