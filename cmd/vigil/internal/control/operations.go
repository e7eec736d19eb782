package control

import (
	"context"
	"errors"
	"net/http"
	"time"

	"vigil/internal/testkit/faultproxy"
)

// The responses. The fields are explained in package faultproxy, for example at Reconnect.
type (
	brokerResult struct {
		URL string `json:"url"`
	}
	connectResult struct {
		Client     string `json:"client"`
		Connection uint64 `json:"connection"`
	}
	reconnectResult struct {
		Fault          string  `json:"fault"`
		NoticedSeconds float64 `json:"noticed_seconds"`
		BackSeconds    float64 `json:"back_seconds"`
	}
	publishResult struct {
		ID int `json:"id"`
	}
	idsResult struct {
		IDs []int `json:"ids"`
	}
)

var errNoTLS = errors.New("the broker does not use TLS: start it with --tls")

// operations are all operations of the API.
var operations = []operation{
	{
		method: http.MethodGet, path: "/v1/broker", summary: "Returns the URL that clients connect to.",
		result: brokerResult{"nats://127.0.0.1:4222"},
		run: func(_ context.Context, s *Server, _ *request) (any, error) {
			return brokerResult{s.proxy.URL()}, nil
		},
	},
	textOperation("/v1/ca", "Returns the authority that signed the broker's certificate, as PEM.", nil, func(s *Server, _ *request) (string, error) {
		if s.ca == "" {
			return "", errNoTLS
		}
		return s.ca, nil
	}),

	faultOperation("/v1/crash", "Makes the broker vanish, as if its machine had lost power: its connections stay open, but nothing arrives on them any more. New connections are accepted, but get no answer. Ended by restart. With client or connection, only the selected connections are lost; heal resets them.", nil, nil,
		func(p *faultproxy.Proxy, r *request) error { return p.Crash(r.scope()) }),
	faultOperation("/v1/kill", "Kills the broker: its connections are closed (FIN), and new connections are refused. Ended by restart.", nil, nil,
		func(p *faultproxy.Proxy, r *request) error { return p.Kill(r.scope()) }),
	brokerOperation("/v1/restart", "Starts the broker again, at the same address. Old connections are reset (RST). Ends all faults of the broker, but not those of single clients.", (*faultproxy.Proxy).Restart),
	brokerOperation("/v1/lame-duck", "Stops the broker in lame duck mode: it announces to the clients that it will stop, then closes their connections one by one. Ended by restart.", (*faultproxy.Proxy).LameDuck),
	faultOperation("/v1/reset", "Closes the connections with a reset (RST).", nil, nil,
		func(p *faultproxy.Proxy, r *request) error { return p.Reset(r.scope()) }),
	faultOperation("/v1/freeze", "Stops the broker as SIGSTOP does: new connections and data are accepted, but clients get no answer. Ended by thaw.", nil, nil,
		func(p *faultproxy.Proxy, r *request) error { return p.Freeze(r.scope()) }),
	faultOperation("/v1/thaw", "Ends freeze.", nil, nil,
		func(p *faultproxy.Proxy, r *request) error { return p.Thaw(r.scope()) }),
	faultOperation("/v1/black-hole", "Holds back all data in one direction or in both. The connections stay open. After heal, the data arrives late.", []string{"direction"}, nil,
		func(p *faultproxy.Proxy, r *request) error {
			if r.Direction == 0 {
				r.Direction = direction(faultproxy.Both)
			}
			return p.BlackHole(r.scope(), faultproxy.Direction(r.Direction))
		}),
	faultOperation("/v1/latency", "Delays all data, in each direction. Ended by heal.", []string{"delay"}, []string{"delay"},
		func(p *faultproxy.Proxy, r *request) error { return p.Latency(r.scope(), time.Duration(r.Delay)) }),
	faultOperation("/v1/bandwidth", "Limits the bytes per second of each connection, in each direction. Ended by heal.", []string{"bytes_per_second"}, []string{"bytes_per_second"},
		func(p *faultproxy.Proxy, r *request) error { return p.Bandwidth(r.scope(), r.BytesPerSecond) }),
	faultOperation("/v1/slow-reader", "Limits the bytes per second that each client reads from the broker. Further data is queued in the broker. Ended by heal.", []string{"bytes_per_second"}, []string{"bytes_per_second"},
		func(p *faultproxy.Proxy, r *request) error { return p.SlowReader(r.scope(), r.BytesPerSecond) }),
	faultOperation("/v1/cut-at", "Closes each connection (FIN) when exactly that number of further bytes was sent to the client, even in the middle of a message.", []string{"bytes"}, []string{"bytes"},
		func(p *faultproxy.Proxy, r *request) error { return p.CutAt(r.scope(), r.Bytes) }),
	brokerOperation("/v1/refuse-connects", "Refuses new connections. Ended by heal.", (*faultproxy.Proxy).Refuse),
	brokerOperation("/v1/accept-and-say-nothing", "Accepts new connections, but sends nothing on them. Ended by heal.", (*faultproxy.Proxy).Silence),
	faultOperation("/v1/heal", "Ends black-hole, latency, bandwidth and slow-reader; without client and connection also refuse-connects and accept-and-say-nothing.", nil, nil,
		func(p *faultproxy.Proxy, r *request) error { return p.Heal(r.scope()) }),

	waitOperation("/v1/await/connect", "Waits until a client is connected.", []string{"client"}, nil, connectResult{"orders", 7},
		func(ctx context.Context, p *faultproxy.Proxy, r *request) (any, error) {
			found, err := p.AwaitConnect(ctx, r.Client)
			return connectResult{found.Client, found.ClientID}, err
		}),
	waitOperation("/v1/await/subscribers", "Waits until at least count subscriptions receive all messages to subject, which may have wildcards. A connection that reads them from a stream counts as one.", []string{"subject", "count", "client"}, []string{"subject"}, emptyResult{},
		func(ctx context.Context, p *faultproxy.Proxy, r *request) (any, error) {
			return emptyResult{}, p.AwaitSubscribers(ctx, r.Subject, max(1, r.Count), r.Client)
		}),
	waitOperation("/v1/await/reconnect", "Waits until all clients that the last fault has affected are connected again, with the same subscriptions as before.", []string{"client"}, nil, reconnectResult{"Crash: vanished without a FIN", 1.8, 2.1},
		func(ctx context.Context, p *faultproxy.Proxy, r *request) (any, error) {
			back, err := p.AwaitReconnect(ctx, r.Client, time.Duration(r.Within))
			return reconnectResult{back.Fault, back.Noticed.Seconds(), back.Back.Seconds()}, err
		}),
	waitOperation("/v1/await/stale", "Waits until all clients that a fault has affected have detected that the broker is silent. The error names the clients that have not. If the request has the key within, that time also counts from the last fault.", []string{"client"}, nil, emptyResult{},
		func(ctx context.Context, p *faultproxy.Proxy, r *request) (any, error) {
			return emptyResult{}, p.AwaitStale(ctx, r.Client, time.Duration(r.Within))
		}),
	waitOperation("/v1/await/idle", "Waits for a pause in the traffic: a time of length quiet in which only PING and PONG are sent.", []string{"quiet"}, nil, emptyResult{},
		func(ctx context.Context, p *faultproxy.Proxy, r *request) (any, error) {
			if r.Quiet == 0 {
				r.Quiet = duration(defaultQuiet)
			}
			return emptyResult{}, p.AwaitIdle(ctx, time.Duration(r.Quiet))
		}),

	waitOperation("/v1/publish", "Publishes a message directly in the broker, so faults do not affect it on its way there. Returns the message's number: 1 for the first message.", []string{"subject", "data"}, []string{"subject"}, publishResult{1},
		func(ctx context.Context, p *faultproxy.Proxy, r *request) (any, error) {
			id, err := p.Publish(ctx, r.Subject, []byte(r.Data))
			return publishResult{id}, err
		}),
	{
		method: http.MethodGet, path: "/v1/missed", summary: "Returns the numbers of the messages published to subject that were sent to no client. subject may have wildcards.",
		keys: []string{"subject"}, required: []string{"subject"}, result: idsResult{[]int{2, 3}},
		run: func(_ context.Context, s *Server, r *request) (any, error) {
			return idsResult{append([]int{}, s.proxy.Missed(r.Subject)...)}, nil
		},
	},
	{
		method: http.MethodPost, path: "/v1/assert/delivered", summary: "Checks that the client under test got each message published to subject exactly once. ids are the numbers of the messages that it got. subject may have wildcards.",
		keys: []string{"subject", "ids"}, required: []string{"subject", "ids"}, result: emptyResult{},
		run: func(_ context.Context, s *Server, r *request) (any, error) {
			return emptyResult{}, s.proxy.CheckDelivered(r.Subject, r.IDs)
		},
	},

	textOperation("/v1/timeline", "Returns all events with their times: faults, connections, subscriptions and PINGs.", nil,
		func(s *Server, _ *request) (string, error) { return s.proxy.Timeline(), nil }),
	textOperation("/v1/transcript", "Returns the protocol operations that were sent on the connections of a client, or of all clients. Lines with > were sent by the client, lines with < by the broker.", []string{"client"},
		func(s *Server, r *request) (string, error) { return s.proxy.Transcript(r.Client), nil }),
}
