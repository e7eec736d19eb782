package streamcmd

//vigil:pure

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"vigil/internal/protocol/jsapi"
)

// streamInfo is the server's description of a stream.
type streamInfo struct {
	Config jsapi.StreamSettings `json:"config"`
	State  struct {
		jsapi.StreamState
		Bytes     int64 `json:"bytes"`
		Consumers int   `json:"consumer_count"`
	} `json:"state"`
	forReaders jsapi.Stream // the same answer, for the rules of package jsapi
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *streamInfo) UnmarshalJSON(data []byte) error {
	type plain streamInfo // has no UnmarshalJSON, so that this method does not call itself
	if err := json.Unmarshal(data, (*plain)(s)); err != nil {
		return err
	}
	return json.Unmarshal(data, &s.forReaders)
}

// page is a part of a list of streams or of consumers. Servers sort these lists by name.
type page struct {
	Total     int              `json:"total"`
	Streams   []streamInfo     `json:"streams"`
	Consumers []jsapi.Consumer `json:"consumers"`
	Missing   []string         `json:"missing"` // their servers in a cluster have not answered
}

// listing collects the pages of a list.
type listing struct {
	page
	offset     int  // of the next page
	hasChanged bool // between two pages, so an entry may have moved from one to the other
}

// add adds the next page, and reports whether another one follows.
func (l *listing) add(p page) (hasMore bool) {
	// A missing name can have an entry, too. Its numbers are all 0.
	streams := slices.DeleteFunc(p.Streams, func(s streamInfo) bool { return slices.Contains(p.Missing, s.Config.Name) })
	consumers := slices.DeleteFunc(p.Consumers, func(c jsapi.Consumer) bool { return slices.Contains(p.Missing, c.Name) })
	l.Streams = append(l.Streams, streams...)
	l.Consumers = append(l.Consumers, consumers...)
	l.Missing = append(l.Missing, p.Missing...)
	if l.offset > 0 && p.Total != l.Total {
		l.hasChanged = true
	}
	n := len(streams) + len(consumers) + len(p.Missing)
	l.Total = p.Total
	l.offset += n
	return n > 0 && l.offset < l.Total
}

// checkComplete returns an error if the list may lack entries.
func (l *listing) checkComplete() error {
	const namesShown = 10
	switch n := len(l.Missing); {
	case n > 0:
		return fmt.Errorf("the list is incomplete: no answer for %d, such as %q; check that all servers run", n, l.Missing[:min(n, namesShown)])
	case l.hasChanged || l.offset < l.Total:
		return errors.New("the list has changed while it was read, and may be incomplete; try again")
	}
	return nil
}
