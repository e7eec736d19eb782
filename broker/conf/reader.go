package conf

import (
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/base/typo"
)

// key is a key that nats-server knows. This broker supports it if read is set.
type key struct {
	names string              // all its names, separated by spaces, the usual one first
	read  func(*reader, item) // sets the fields that depend on the key
	// unsupported is the explanation for users if read is nil: what happens without the setting.
	unsupported string
	// fatal is set if ignoring an unsupported key could lose or misdirect messages, or change who can connect.
	// The key is then an error, otherwise only a warning.
	fatal bool
	// harmless are entries of a fatal key's map, separated by spaces. A map that has no others is only a warning.
	harmless string
}

// isHarmless reports whether the value of a fatal key can be ignored.
func (k *key) isHarmless(i item) bool {
	t, ok := i.value.(*table)
	harmless := strings.Fields(k.harmless)
	return ok && !slices.ContainsFunc(t.names, func(name string) bool { return !slices.Contains(harmless, strings.ToLower(name)) })
}

// onlyTrue returns the read function of a boolean key if the broker always behaves as for true. Such a
// key cannot use key.unsupported, which accepts false without a warning.
func onlyTrue(reason string) func(*reader, item) {
	return func(r *reader, i item) {
		if i.value != true {
			r.warnf(i, "has no effect: %s", reason)
		}
	}
}

// keys are the keys that a map may have.
type keys []key

func (k keys) find(name string) *key {
	name = strings.ToLower(name)
	for i := range k {
		for known := range strings.SplitSeq(k[i].names, " ") {
			if known == name {
				return &k[i]
			}
		}
	}
	return nil
}

// item is a value with its full key, such as "websocket.port", for error messages. If the file does not
// have a key, the node of its item is nil.
type item struct {
	key string
	*node
}

// reader converts the parsed configuration to a File.
type reader struct {
	read     func(path string) ([]byte, error) // reads another file, such as a certificate
	file     *File
	problems []Problem

	logins      logins
	trust       trust
	tlsSettings tlsSettings
	ws          websocketConfig
	leafPort    broker.LeafPort
	// jetstreamKey is the key that enables streams, storeDirKey the one that sets their directory.
	jetstreamKey, storeDirKey item
	jetstreamConfig           jetstream.Config
	// streamAccounts are the accounts that have streams, streamAccountKeys the keys that enable them.
	streamAccounts    []jetstream.Account
	streamAccountKeys []item
	defaultDomainsKey item // default_js_domain
	// monitorKeys are the keys that enable monitoring, by "http" and "https".
	monitorKeys map[string]item
	// fieldKeys are the keys that set a field of broker.Config, by the field's name.
	fieldKeys map[string]item
}

func (r *reader) errorf(i item, format string, args ...any) {
	r.problems = append(r.problems, Problem{i.file(), i.lineOf(), i.key, fmt.Sprintf(format, args...)})
}

func (r *reader) warnf(i item, format string, args ...any) {
	r.file.Warnings = append(r.file.Warnings, Problem{i.file(), i.lineOf(), i.key, fmt.Sprintf(format, args...)})
}

// file and lineOf return the position of an item, and "" and 0 for the zero value.
func (i item) file() string {
	if i.node == nil {
		return ""
	}
	return i.position.file
}

func (i item) lineOf() int {
	if i.node == nil {
		return 0
	}
	return i.line
}

// isOff reports whether a value disables its key.
func (i item) isOff() bool {
	switch v := i.value.(type) {
	case bool:
		return !v
	case string:
		return v == ""
	case int64:
		return v == 0
	case []*node:
		return len(v) == 0
	case *table:
		// A cluster, leaf nodes or MQTT with port 0 are off, unless there are remotes to connect to.
		port := v.find("port")
		return len(v.names) == 0 || port != nil && port.value == int64(0) && v.find("listen") == nil && v.find("remotes") == nil
	}
	return false
}

// find returns the value of a key in any case of letters, or nil.
func (t *table) find(key string) (value *node) {
	for _, name := range t.names {
		if strings.EqualFold(name, key) {
			value = t.values[name]
		}
	}
	return value
}

// readMap reads a map. It calls the read function of each key that is in known, and reports the other
// keys as errors.
func (r *reader) readMap(in item, known keys) {
	t, ok := in.value.(*table)
	if !ok {
		r.errorf(in, "want { … }")
		return
	}
	for _, name := range t.names {
		i := in.entry(name, t.values[name])
		k := known.find(name)
		switch {
		case k == nil && i.used: // the key only defines a variable
		case k == nil:
			r.errorf(i, "unknown key; %s", known.suggest(name))
		case k.read != nil:
			k.read(r, i)
		case i.isOff(): // the file turns the unsupported feature off
		case k.isHarmless(i):
			r.warnf(i, "has no effect: the broker does not use it")
		case k.fatal:
			r.errorf(i, "not supported: %s", k.unsupported)
		default:
			r.warnf(i, "has no effect: %s", k.unsupported)
		}
	}
}

// entry returns an entry of a map, with its full key.
func (i item) entry(name string, n *node) item {
	if i.key != "" {
		name = i.key + "." + name
	}
	return item{name, n}
}

// suggest returns the hint for an unknown key: the key with a similar name, or else all supported keys.
func (k keys) suggest(unknown string) string {
	var names []string
	for i := range k {
		for n, name := range strings.Fields(k[i].names) {
			if len(unknown) > 3 && typo.Distance(strings.ToLower(unknown), name) <= 1 {
				return "did you mean " + name + "?"
			}
			if n == 0 && k[i].read != nil {
				names = append(names, name)
			}
		}
	}
	return "want one of " + strings.Join(names, ", ")
}

// The following methods return a value as a Go type, and report an error if it has another type.

func (r *reader) text(i item) string {
	text, ok := i.value.(string)
	if !ok {
		r.errorf(i, "want a string; put double quotes around text that looks like a number, a boolean or a date")
	}
	return text
}

// texts returns a list of strings. A single string needs no brackets.
func (r *reader) texts(i item) []string {
	if text, ok := i.value.(string); ok {
		return []string{text}
	}
	list, ok := i.value.([]*node)
	if !ok {
		r.errorf(i, "want a string, or a list of strings")
		return nil
	}
	texts := make([]string, 0, len(list))
	for _, n := range list {
		texts = append(texts, r.text(item{i.key, n}))
	}
	return texts
}

func (r *reader) boolean(i item) bool {
	on, ok := i.value.(bool)
	if !ok {
		r.errorf(i, "want true or false")
	}
	return on
}

func (r *reader) number(i item, from, to int) int {
	n, ok := i.value.(int64)
	if !ok || n < int64(from) || n > int64(to) {
		r.errorf(i, "want a number from %d to %d", from, to)
		return 0
	}
	return int(n)
}

// limit returns a limit. 0 and negative values mean no limit; it returns 0 for them.
func (r *reader) limit(i item) int {
	return max(r.number(i, math.MinInt32, math.MaxInt32), 0)
}

// size returns a limit in bytes. 0 means the default.
func (r *reader) size(i item) int { return r.sizeUpTo(i, math.MaxInt32) }

// maxPending is the maximum for max_pending, in bytes.
const maxPending = min(1<<40-1, math.MaxInt)

func (r *reader) sizeUpTo(i item, limit int64) int {
	n, ok := i.value.(int64)
	if _, isSize := sizeOf(i.value); !ok && isSize {
		r.errorf(i, "want a size without quotes, such as 1MB")
		return 0
	}
	if !ok || n < 0 || n > limit {
		r.errorf(i, "want a size such as 1048576 or 1MB, less than %dGB", (limit+1)>>30)
		return 0
	}
	return int(n)
}

// maxDuration limits durations, so that sums of them do not overflow.
const maxDuration = 10_000 * time.Hour

// duration returns a duration: a string such as "10s", or a number of seconds.
func (r *reader) duration(i item) time.Duration {
	var d time.Duration
	err := errors.New("not a duration") // for all other types; the text is not used
	switch v := i.value.(type) {
	case string:
		d, err = time.ParseDuration(v)
	case int64:
		if v <= int64(maxDuration/time.Second) {
			d, err = time.Duration(v)*time.Second, nil
		}
	case float64:
		if v <= maxDuration.Seconds() {
			d, err = time.Duration(v*float64(time.Second)), nil
		}
	}
	if err != nil || d < 0 || d > maxDuration {
		r.errorf(i, `want a duration such as "10s" or "2m", in double quotes`)
		return 0
	}
	return d
}

// durationOrNone is like duration, but returns -1 for a negative value, which means no limit.
func (r *reader) durationOrNone(i item) time.Duration {
	if n, ok := i.value.(int64); ok && n < 0 {
		return -1
	}
	if text, ok := i.value.(string); ok && strings.HasPrefix(text, "-") {
		return -1
	}
	return r.duration(i)
}

// port returns a port. -1 means any free port.
func (r *reader) port(i item) int {
	n, ok := i.value.(int64)
	if !ok || n < -1 || n > math.MaxUint16 {
		r.errorf(i, "want a port from 1 to 65535, or -1 for any free port")
		return 0
	}
	return int(n)
}

// address returns host and port of an address such as "0.0.0.0:4222", or only the port.
func (r *reader) address(i item) (host string, port int) {
	text, ok := i.value.(string)
	if !ok {
		return "", r.port(i)
	}
	host, number, err := net.SplitHostPort(text)
	if err == nil {
		port, err = strconv.Atoi(number)
	}
	if err != nil || port < -1 || port > math.MaxUint16 {
		r.errorf(i, `want a port, or an address such as "0.0.0.0:4222" or "[::]:4222"`)
		return "", 0
	}
	return host, port
}
