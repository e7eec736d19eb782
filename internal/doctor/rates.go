package doctor

//vigil:pure

import "time"

// Statistics is a part of a server's answer to varz. Messages and bytes are counted from its start.
type Statistics struct {
	Version     string    `json:"version"`
	Start       time.Time `json:"start"`
	Connections int       `json:"connections"`
	InMsgs      int64     `json:"in_msgs"`
	OutMsgs     int64     `json:"out_msgs"`
	InBytes     int64     `json:"in_bytes"`
	OutBytes    int64     `json:"out_bytes"`
	CertExpires time.Time `json:"tls_cert_not_after,omitzero"`

	VigilVersion string `json:"vigil_version,omitempty"` // "" for nats-server
}

// Rate is the traffic per second of all servers at one time.
type Rate struct {
	Time        time.Time `json:"time"`
	Connections int       `json:"connections"`
	InMsgs      float64   `json:"in_msgs"`
	OutMsgs     float64   `json:"out_msgs"`
	InBytes     float64   `json:"in_bytes"`
	OutBytes    float64   `json:"out_bytes"`
}

const (
	// RateEvery is the time between two rates.
	RateEvery = 5 * time.Second
	// maxRates is the number of rates to keep: those of the last ten minutes.
	maxRates = 120
)

// Rates keeps the traffic of the last ten minutes, for the charts of the page. The zero value is ready to
// use.
type Rates struct {
	lastTime       time.Time             // of the latest call of Add that was not ignored
	lastStatistics map[string]Statistics // by server ID
	rates          []Rate
}

// Add computes the traffic per second since the previous call, and adds it to the rates. statistics has the
// present counts, by server ID. Add ignores a call that comes less than RateEvery after the previous one.
func (r *Rates) Add(now time.Time, statistics map[string]Statistics) {
	span := now.Sub(r.lastTime)
	if span < RateEvery-RateEvery/10 || len(statistics) == 0 { // with some tolerance, because tickers are not exact
		return
	}
	rate := Rate{Time: now}
	hasRate := false
	for id, current := range statistics {
		rate.Connections += current.Connections
		if last, ok := r.lastStatistics[id]; ok {
			hasRate = true
			rate.InMsgs += perSecond(current.InMsgs-last.InMsgs, span)
			rate.OutMsgs += perSecond(current.OutMsgs-last.OutMsgs, span)
			rate.InBytes += perSecond(current.InBytes-last.InBytes, span)
			rate.OutBytes += perSecond(current.OutBytes-last.OutBytes, span)
		}
	}
	r.lastTime, r.lastStatistics = now, statistics
	if !hasRate { // no server was in the previous statistics
		return
	}
	if len(r.rates) == maxRates {
		r.rates = append(r.rates[:0], r.rates[1:]...)
	}
	r.rates = append(r.rates, rate)
}

// Count returns the statistics of each server, by server ID. If a server sent none, Count adds up those
// of its open and closed connections.
func (s *Snapshot) Count() map[string]Statistics {
	all := make(map[string]Statistics)
	for i := range s.Servers {
		server := &s.Servers[i]
		if server.Statistics != nil {
			all[server.ID] = *server.Statistics
			continue
		}
		var sum Statistics
		for k := range server.Clients {
			c := &server.Clients[k]
			sum.InMsgs += c.InMsgs
			sum.OutMsgs += c.OutMsgs
			sum.InBytes += c.InBytes
			sum.OutBytes += c.OutBytes
			if c.Stop == nil {
				sum.Connections++
			}
		}
		all[server.ID] = sum
	}
	return all
}

// All returns the rates, the oldest first. The caller must not change them.
func (r *Rates) All() []Rate { return r.rates }

// perSecond returns n per second, rounded to one decimal. A negative n counts as 0.
func perSecond(n int64, span time.Duration) float64 {
	return float64(int64(10*float64(max(n, 0))/span.Seconds()+0.5)) / 10
}
