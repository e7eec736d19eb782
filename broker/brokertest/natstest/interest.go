package natstest

import (
	"math"

	"github.com/nats-io/nats-server/v2/server"
)

// This file reads from nats-server's monitoring which subscriptions a server has, and which it knows of
// another server. There is no event for either.

// subID identifies a subscription at one server.
type subID struct {
	client uint64
	sid    string
}

// interest is what a server announces to the others for a subscription.
type interest struct {
	account string
	topic
}

// topic is an interest without its account, which the monitoring of routes leaves out.
type topic struct{ subject, queue string }

// clientSubscriptions returns the subscriptions of a server's clients.
func clientSubscriptions(s *server.Server) map[subID]interest {
	connz, err := s.Connz(&server.ConnzOptions{Username: true, SubscriptionsDetail: true, Limit: math.MaxInt32})
	if err != nil { // only for invalid options
		return nil
	}
	subs := make(map[subID]interest)
	for _, conn := range connz.Conns {
		if conn.Kind != "Client" {
			continue
		}
		for _, sub := range conn.SubsDetail {
			subs[subID{conn.Cid, sub.Sid}] = interest{conn.Account, topic{sub.Subject, sub.Queue}}
		}
	}
	return subs
}

// routeTo returns in how many accounts s knows each topic of the server with the ID remote. ok is false if s
// has no route to it.
func routeTo(s *server.Server, remote string) (known map[topic]int, ok bool) {
	routez, err := s.Routez(&server.RoutezOptions{SubscriptionsDetail: true})
	if err != nil {
		return nil, false
	}
	known = make(map[topic]int)
	for _, route := range routez.Routes {
		if route.RemoteID != remote {
			continue
		}
		ok = true
		for _, sub := range route.SubsDetail {
			known[topic{sub.Subject, sub.Queue}]++
		}
	}
	return known, ok
}

// filtersRoutes reports whether the permissions of a server's routes may keep subscriptions from passing.
func filtersRoutes(s *server.Server) bool {
	routez, err := s.Routez(nil)
	return err == nil && (routez.Import != nil || routez.Export != nil)
}

// knowsAll reports whether known, a result of routeTo, has all of subs.
func knowsAll(known map[topic]int, subs map[subID]interest) bool {
	seen := make(map[interest]bool)
	accounts := make(map[topic]int)
	for _, sub := range subs {
		if seen[sub] {
			continue
		}
		seen[sub] = true
		accounts[sub.topic]++
		if known[sub.topic] < accounts[sub.topic] {
			return false
		}
	}
	return true
}
