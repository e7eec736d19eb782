package client

import "vigil/connection"

// ShareFunc lets a publisher send on the connection of a subscriber. onRefused is the publisher's Config.OnRefused.
// With nil, the subscriber registers no publisher.
//
// Package publisher does not import package subscriber, and the Client must not be part of their API. So a subscriber
// embeds a ShareFunc, which makes it a Sharer without an exported method.
type ShareFunc func(onRefused func(*connection.PermissionError, int64)) (Shared, error)

func (f ShareFunc) shareFunc() ShareFunc { return f }

// Sharer is a type that embeds a ShareFunc.
type Sharer interface{ shareFunc() ShareFunc }

// Share calls the ShareFunc of s.
func Share(s Sharer, onRefused func(*connection.PermissionError, int64)) (Shared, error) {
	return s.shareFunc()(onRefused)
}

// Of returns the client of s, and leaves s free for a publisher. It fails if s has one already.
func Of(s Sharer) (*Client, error) {
	shared, err := Share(s, nil)
	return shared.Client, err
}

// Shared is the result of a ShareFunc.
type Shared struct {
	Client      *Client
	InboxPrefix string
}

// Getter returns the client of the publisher that embeds it. With a ShareFunc, publisher.From would accept a publisher.
type Getter func() *Client

func (g Getter) getClient() *Client { return g() }

// OfPublisher returns the client of p, a *publisher.Publisher.
func OfPublisher(p interface{ getClient() *Client }) *Client { return p.getClient() }
