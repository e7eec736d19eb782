package login

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"

	"vigil/broker"
	"vigil/internal/protocol/subject"
)

// FindAccount returns the imports, the mappings and the limits for streams in the JWT of an account. It
// makes Operator a [broker.AccountFinder].
func (o *Operator) FindAccount(ctx context.Context, key string) (*broker.FoundAccount, error) {
	account, err := o.knownAccount(ctx, key)
	if errors.Is(err, errNotTrusted) { // for this broker, the account does not exist
		return nil, fmt.Errorf("%w: %w", err, broker.ErrAccountExpired)
	}
	if err != nil {
		return nil, err
	}
	rules, changes := o.rules(ctx, account)
	expired := account.Expires != 0 && account.Expires <= time.Now().Unix()
	if !expired {
		changes = firstTime(changes, expiry(account.Expires))
	}
	return &broker.FoundAccount{Rules: *rules, Expired: expired, Changes: changes, Streams: streamLimits(&account.Limits), Ignored: ignoredClaims(account)}, nil
}

// streamLimits converts the limits for JetStream in the JWT of an account. It returns nil if the account
// has no JetStream.
func streamLimits(limits *jwt.OperatorLimits) *broker.StreamLimits {
	if !limits.IsJSEnabled() {
		return nil
	}
	l, tier := limits.JetStreamLimits, ""
	if tiers := limits.JetStreamTieredLimits; len(tiers) > 0 { // a valid JWT has either tiers or other limits
		tier = broker.SingleTier
		if _, ok := tiers[tier]; !ok { // the account has JetStream, but can create no streams here
			tier = slices.Min(slices.Collect(maps.Keys(tiers)))
		}
		l = tiers[tier]
	}
	// For storage, 0 in a JWT allows nothing. For the other limits, it means no limit, like -1.
	storage := func(n int64) int64 {
		if n == 0 {
			return -1
		}
		return max(n, 0)
	}
	return &broker.StreamLimits{
		MaxDisk: storage(l.DiskStorage), MaxMemory: storage(l.MemoryStorage),
		MaxStreams: int(max(l.Streams, 0)), MaxConsumers: int(max(l.Consumer, 0)), MaxAckPending: int(max(l.MaxAckPending, 0)),
		MaxStreamDisk: max(l.DiskMaxStreamBytes, 0), MaxStreamMemory: max(l.MemoryMaxStreamBytes, 0), MaxBytesRequired: l.MaxBytesRequired,
		Tier: tier,
	}
}

// ignoredClaims names the claims in the JWT of an account that have an effect in a single nats-server, but
// none in this broker.
func ignoredClaims(account *accountClaims) (claims []string) {
	ignore := func(isSet bool, format string, args ...any) {
		if isSet {
			claims = append(claims, fmt.Sprintf(format, args...))
		}
	}
	ignore(account.Trace != nil, "trace: only messages with the header Nats-Trace-Dest are traced")
	for _, e := range account.Exports {
		// Such an export stays closed: no import may have a function, and in a valid JWT no other export covers it.
		unsupported := subject.CheckNoFunction(string(e.Subject))
		ignore(unsupported != nil, "the export %s: %v", e.Subject, unsupported)
		if e.Latency != nil {
			problem := latencyProblem(account, e)
			ignore(problem != "", "service_latency of the export %s: %s", e.Subject, problem)
		}
		ignore(e.ResponseType == jwt.ResponseTypeSingleton && e.ResponseThreshold == 0,
			"response_type of the export %s: without response_threshold, the service may reply several times", e.Subject)
		ignore(e.AllowTrace, "allow_trace of the export %s: traces do not follow a message to other accounts", e.Subject)
	}
	for _, i := range account.Imports {
		ignore(i.AllowTrace, "allow_trace of the import %s: traces do not follow a message to other accounts", i.Subject)
	}
	return claims
}
