package broker

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"time"

	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// Replies are the exporting account's settings for the replies of a service.
type Replies struct {
	// Timeout is how long the service may take for a reply, like nats-server's response_threshold. Later
	// replies are dropped. 0 means no limit, and 2 min for a request whose latency is measured.
	Timeout time.Duration
	// Several allows more than one reply to a request. Each reply restarts Timeout, and an empty one is the
	// last. The broker counts replies only if Timeout is set, or if it measures the request's latency.
	Several bool
	// LatencySubject, if set, is a subject in the exporting account. The broker publishes a message there for
	// each measured request, in nats-server's format. Several must not be set.
	LatencySubject string
	// LatencyPercent is the share of the requests that are measured, from 0 to 100. A request is also measured
	// if its header for distributed tracing asks for that, such as traceparent.
	LatencyPercent int
}

func (r *Replies) validate() error {
	switch {
	case r.Timeout < 0:
		return errors.New("the timeout for replies is negative")
	case r.LatencySubject == "":
		return nil
	case r.Several:
		return errors.New("latency is only for a service with a single reply")
	case r.LatencyPercent < 0 || r.LatencyPercent > 100:
		return errors.New("latency: want a share of 0 to 100 percent")
	}
	if err := subject.Check(r.LatencySubject); err != nil {
		return fmt.Errorf("latency: %w", err)
	}
	return nil
}

// latencySample is a request whose latency is measured.
type latencySample struct {
	exporter  *accountState
	subject   string // for the result, in that account
	start     time.Time
	requester requestClient
	header    wire.Header // the headers that asked for the measurement
	// reply is the reply subject in the account importer. It is "" if it had no subscriber at the start.
	importer *accountState
	reply    string
}

// latencyStatus is how a measured request has ended. The codes and texts are nats-server's.
type latencyStatus struct {
	Code int    `json:"status"`
	Text string `json:"description,omitempty"`
}

var (
	replied        = latencyStatus{200, ""}
	noReplySubject = latencyStatus{400, "Bad Request"}
	requesterLeft  = latencyStatus{408, "Request Timeout"}
	noService      = latencyStatus{503, "Service Unavailable"}
	serviceTimeout = latencyStatus{504, "Service Timeout"}
)

// sampleLatency begins to measure a request from the account from. It returns nil if this request is not measured.
func sampleLatency(requester describer, l *accountLink, from *accountState, op *wire.Op) *latencySample {
	if l.replies.LatencySubject == "" {
		return nil
	}
	var header wire.Header
	if mathrand.IntN(100) >= l.replies.LatencyPercent {
		if header = samplingHeaders(op.Header()); header == nil {
			return nil
		}
	}
	s := &latencySample{exporter: l.to, subject: l.replies.LatencySubject, start: time.Now(), requester: requester.describeForService(l.share), header: header, importer: from}
	if reply := string(op.Reply); reply != "" && from.HasSubscribers(reply) {
		s.reply = reply
	}
	return s
}

// publishLatency publishes the result of a measurement. responder is the client that has replied, or nil. The
// reply must not be delivered yet, because that can end the requester's subscription.
func (a *accounts) publishLatency(s *latencySample, status latencyStatus, responder describer) {
	now := time.Now()
	a.publish(&s.exporter.latencies, s.exporter, s.subject, func() []byte {
		result := struct {
			Type string    `json:"type"`
			ID   string    `json:"id"`
			Time time.Time `json:"timestamp"`
			latencyStatus
			Requester requestClient `json:"requestor"`
			Responder requestClient `json:"responder,omitzero"`
			Header    wire.Header   `json:"header,omitempty"`
			Start     time.Time     `json:"start"`
			Service   time.Duration `json:"service"`
			System    time.Duration `json:"system"` // the time between servers, so always 0
			Total     time.Duration `json:"total"`
		}{
			Type: "io.nats.server.metric.v1.service_latency", ID: rand.Text(), Time: now.UTC(), latencyStatus: status,
			Requester: s.requester, Header: s.header, Start: s.start.Add(-s.requester.RTT).UTC(),
		}
		switch elapsed := now.Sub(s.start); {
		case status != noService && s.reply != "" && !s.importer.HasSubscribers(s.reply):
			result.latencyStatus = requesterLeft
		case responder != nil:
			result.Responder = responder.describeForService(true)
			result.Responder.RTT = min(result.Responder.RTT, elapsed) // an earlier PING may have taken longer
			result.Service, result.Total = elapsed-result.Responder.RTT, elapsed+s.requester.RTT
		}
		text, _ := json.Marshal(result) // cannot fail with these types
		return text
	})
}

// samplingHeaders returns the headers for distributed tracing in a header block, if they ask to sample the
// request. Otherwise it returns nil. The first format that is present decides: Jaeger, Zipkin's B3, W3C.
func samplingHeaders(block []byte) wire.Header {
	if len(block) == 0 {
		return nil
	}
	parsed, _, _ := wire.ParseHeader(block) // invalid lines are skipped
	h := make(wire.Header)
	for key, values := range parsed {
		h[textproto.CanonicalMIMEHeaderKey(key)] = values
	}
	only := func(sampled bool, prefix string, keys ...string) wire.Header {
		if !sampled {
			return nil
		}
		maps.DeleteFunc(h, func(key string, _ []string) bool {
			return !slices.Contains(keys, key) && (prefix == "" || !strings.HasPrefix(key, prefix))
		})
		return h
	}
	switch b3 := h.Get("X-B3-Sampled"); {
	case h["Uber-Trace-Id"] != nil:
		return only(hasSampledFlag(h.Get("Uber-Trace-Id"), ":", 1), "Uberctx-", "Uber-Trace-Id")
	case b3 == "0" || b3 == "1" || h["X-B3-Traceid"] != nil:
		return only(b3 != "0", "", "X-B3-Sampled", "X-B3-Traceid", "X-B3-Spanid", "X-B3-Parentspanid")
	case h["B3"] != nil: // the decision is the only field, or the third one
		fields := strings.SplitN(h.Get("B3"), "-", 4)
		return only(h.Get("B3") != "0" && (len(fields) < 3 || fields[2] != "0"), "", "B3")
	}
	return only(hasSampledFlag(h.Get("Traceparent"), "-", 2), "", "Traceparent", "Tracestate")
}

// hasSampledFlag reports whether a value has four fields, and the last is an odd byte in hex, with at least
// minDigits digits.
func hasSampledFlag(value, separator string, minDigits int) bool {
	fields := strings.SplitN(value, separator, 4)
	if len(fields) < 4 || len(fields[3]) < minDigits || len(fields[3]) > 2 {
		return false
	}
	flags, err := strconv.ParseUint(fields[3], 16, 8)
	return err == nil && flags&1 == 1
}
