package jsapi

import (
	"context"
	"strings"
)

// Domain is the name of a JetStream domain. The empty one is that of the connected server.
type Domain string

// Address returns the subject that takes a request to the API of d. A subject without Prefix stays as it is.
func (d Domain) Address(subject string) string {
	request, isRequest := strings.CutPrefix(subject, Prefix)
	if d == "" || !isRequest {
		return subject
	}
	return "$JS." + string(d) + ".API." + request
}

type domainKey struct{}

// WithDomain returns a context for publisher.Connect. That publisher sends all its requests for the API to d.
// Only the commands need this, so the publisher has no public option for it.
func WithDomain(ctx context.Context, d Domain) context.Context {
	return context.WithValue(ctx, domainKey{}, d)
}

// DomainOf returns the domain of WithDomain, or the empty one.
func DomainOf(ctx context.Context) Domain {
	d, _ := ctx.Value(domainKey{}).(Domain)
	return d
}
