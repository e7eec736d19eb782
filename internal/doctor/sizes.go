package doctor

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strings"

	"vigil/internal/base/moment"
)

// This file keeps the answers that may cross a leaf connection below max_payload. Otherwise nats-server closes that
// connection, and other programs lose messages. No request has a limit in bytes, so the doctor first asks for counts.

// errTooLarge is the error for a request that was not sent.
var errTooLarge = errors.New("the answer may be too large for a leaf connection")

// Estimated sizes in an answer, in bytes. The first three usually hold without gzip, which some servers lack.
const (
	subscriptionSize  = 128
	connectionSize    = 640
	connectionWithJWT = 4096
	jszElementSize    = 256 // an account, a stream or a consumer
)

// maxPages limits the server's work: for each page, it copies the subscriptions of all connections.
const maxPages = 12

// within returns a querier that asks for no answer above maxPayload, unless that is 0.
func (query querier) within(maxPayload int) querier {
	if maxPayload <= 0 {
		return query
	}
	return func(ctx context.Context, r request, answer any) (string, error) {
		if server, isConnz := answer.(*Server); isConnz {
			software, err := query.addClients(ctx, server, openClients, maxPayload)
			if err == nil || errors.Is(err, errTooLarge) {
				_, server.closedErr = query.addClients(ctx, server, closedClients, maxPayload)
			}
			return software, err
		}
		if r.name == "jsz" || r.name == "leafz" {
			if err := query.checkSize(ctx, r.name, maxPayload); err != nil {
				return "", err
			}
		}
		return query(ctx, r, answer)
	}
}

// checkSize returns errTooLarge if the details of jsz or leafz may not fit.
func (query querier) checkSize(ctx context.Context, name string, maxPayload int) error {
	var counts struct {
		Accounts, Streams, Consumers int
		Leafs                        []struct{ Subscriptions int }
	}
	_, err := query(ctx, request{name: name}, &counts)
	size := (counts.Accounts + counts.Streams + counts.Consumers) * jszElementSize
	for _, leaf := range counts.Leafs {
		size += connectionSize + leaf.Subscriptions*subscriptionSize
	}
	if size > maxPayload {
		return errTooLarge
	}
	return err
}

// addClients adds all open or all closed connections to s.
func (query querier) addClients(ctx context.Context, s *Server, state, maxPayload int) (software string, err error) {
	var largest Server
	list := connzRequest(0).with(map[string]any{"state": state})
	counts := list.with(map[string]any{"subscriptions_detail": false, "sort": "subs", "limit": max(maxPayload/connectionWithJWT, 1)})
	software, err = query(ctx, counts, &largest)
	s.ID, s.Now = cmp.Or(s.ID, largest.ID), moment.Max(s.Now, largest.Now)
	if err != nil || len(largest.Clients) == 0 {
		return software, err
	}
	limit := pageLength(largest.Clients, maxPayload)
	step := limit - limit/8 // the pages overlap, because the list shifts when a connection leaves it
	for offset, total := 0, largest.Total; total <= step*maxPages && step > 0; offset += step {
		var page Server
		_, err = query(ctx, list.with(map[string]any{"offset": offset, "limit": limit}), &page)
		s.addPage(page)
		total = page.Total
		if err != nil || offset+limit >= total {
			return software, err
		}
	}
	if state == openClients {
		err = query.addSmallerClients(ctx, s, list, &largest, maxPayload)
	}
	return software, cmp.Or(err, errTooLarge)
}

// addSmallerClients adds a part of a list that is too large, so that one large connection does not hide all others.
// Connections with as many subscriptions have a random order, so several pages can miss some.
func (query querier) addSmallerClients(ctx context.Context, s *Server, list request, largest *Server, maxPayload int) error {
	for offset, pages := 0, 0; offset < largest.Total && pages < maxPages; {
		limit := pageLength(largest.Clients[min(offset, len(largest.Clients)-1):], maxPayload)
		if limit == 0 {
			offset++
			continue
		}
		var page Server
		if _, err := query(ctx, list.with(map[string]any{"sort": "subs", "offset": offset, "limit": limit}), &page); err != nil {
			return err
		}
		s.addPage(page)
		offset, pages = offset+limit, pages+1
	}
	return nil
}

// pageLength returns the number of connections that fit into one answer, whichever they are. largest has
// the connections with the most subscriptions, in descending order.
func pageLength(largest []Client, maxPayload int) int {
	for n, size := 0, 0; ; n++ {
		c := &largest[min(n, len(largest)-1)]
		size += connectionSize + len(c.Name) + len(c.JWT) + c.NumSubs*subscriptionSize
		if size > maxPayload {
			return n
		}
	}
}

// checkSize returns errTooLarge if a page of the list may not fit. JetStream has neither shorter pages nor gzip.
// So checkSize asks for the number of elements, and takes the last one as a sample.
func (l jsList) checkSize(ctx context.Context) error {
	const elementsPerPage = 256
	if l.maxPayload <= 0 {
		return nil
	}
	names := l // after the end of a LIST, a cluster reports a total of 0
	names.api = strings.Replace(l.api, ".LIST", ".NAMES", 1)
	empty, err := names.page(ctx, math.MaxInt32)
	if err != nil || empty.Total <= 1 {
		return err
	}
	last, err := l.page(ctx, empty.Total-1)
	if min(empty.Total, elementsPerPage)*last.size > l.maxPayload*3/4 {
		return errTooLarge
	}
	return err
}
