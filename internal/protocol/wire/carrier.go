package wire

//vigil:pure

import (
	"maps"
	"slices"
	"strings"
)

// Carrier is a Header with the methods that tracing libraries need. Convert a Header to a Carrier to
// pass it to them. It implements propagation.TextMapCarrier of OpenTelemetry, whose propagators
// write the trace context with Set and read it with Get. Get ignores the case of keys. Set writes
// them in lower case, as W3C Trace Context specifies. A nil Carrier can be read, but not changed.
type Carrier map[string][]string

// Get returns the first value of key, in any case, or "".
func (c Carrier) Get(key string) string { return Header(c).Get(key) }

// Set replaces all values of key, in any case, by value. The new key is in lower case.
func (c Carrier) Set(key, value string) {
	maps.DeleteFunc(c, func(k string, _ []string) bool { return strings.EqualFold(k, key) })
	c[strings.ToLower(key)] = []string{value}
}

// Keys returns the keys in lower case, sorted and without duplicates.
func (c Carrier) Keys() []string {
	keys := make([]string, 0, len(c))
	for k := range c {
		keys = append(keys, strings.ToLower(k))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
