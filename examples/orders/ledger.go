package main

import (
	"encoding/json"
	"slices"
	"sync"
)

// Order is a message on orders.>.
type Order struct {
	ID    int `json:"id"`
	Cents int `json:"cents"`
}

// ledger keeps the orders in memory. Its methods may be called concurrently.
type ledger struct {
	mu      sync.Mutex
	books   map[int]int   // cents, by order ID; guarded by mu
	bad     int           // number of invalid orders; guarded by mu
	handled chan struct{} // closed after each message, and then replaced; guarded by mu
}

func newLedger() *ledger {
	return &ledger{books: make(map[int]int), handled: make(chan struct{})}
}

// book records an order. If it arrives again, it is still recorded once.
func (l *ledger) book(data []byte) {
	var o Order
	err := json.Unmarshal(data, &o)
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.handled)
	l.handled = make(chan struct{})
	if err != nil || o.ID <= 0 {
		l.bad++
		return
	}
	l.books[o.ID] = o.Cents
}

// Total returns the sum of all orders, in cents.
func (l *ledger) Total() (cents int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.books {
		cents += c
	}
	return cents
}

// Booked returns the IDs of the orders, sorted.
func (l *ledger) Booked() (ids []int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.books {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}
