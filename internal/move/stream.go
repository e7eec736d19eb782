package move

//vigil:pure

import (
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"vigil/internal/protocol/jsapi"
)

// Keys in the metadata of streams.
const (
	// originKey is the mark of the mirror. It identifies the origin, so that a move never changes another stream with the
	// same name. The switch removes it: the cluster would refuse a program that creates its stream at each start.
	originKey = "vigil.move.origin"
	// targetKey is in an origin that has given up its subjects. It identifies the cluster's stream without the mark.
	targetKey = "vigil.move.target"
	// configKey is in an origin that has given up its subjects. It has the configuration from before, as JSON.
	configKey = jsapi.MoveConfigKey
	// newestKey is in a sealed origin, which answers no gets. It has the result of api.newest.
	newestKey = "vigil.move.newest"
)

// Stream is the response to STREAM.INFO.
type Stream struct {
	Config  Config            `json:"config"`
	Created time.Time         `json:"created"`
	Now     time.Time         `json:"ts"` // by its server's clock
	State   jsapi.StreamState `json:"state"`
	Mirror  struct {
		Active time.Duration // since the last contact with the origin; negative before the first
		Error  *struct{ Description string }
	} `json:"mirror"`
}

// Config is the configuration of a stream.
type Config struct {
	jsapi.StreamConfig
	all fields // also those that jsapi does not have
}

// UnmarshalJSON implements json.Unmarshaler.
func (c *Config) UnmarshalJSON(data []byte) (err error) {
	if err := json.Unmarshal(data, &c.StreamConfig); err != nil {
		return err
	}
	c.all, err = parseFields(data)
	return err
}

// fields is a JSON object. A configuration is passed on in this form, so that it keeps the fields that this package
// does not read.
type fields map[string]any

func parseFields(data []byte) (f fields, err error) {
	d := json.NewDecoder(strings.NewReader(string(data)))
	d.UseNumber() // a float64 would round large limits
	err = d.Decode(&f)
	return f, err
}

// without returns a copy of f without these keys.
func (f fields) without(keys ...string) fields {
	f = maps.Clone(f)
	for _, key := range keys {
		delete(f, key)
	}
	return f
}

// metadataWith returns the stream's metadata with one more entry.
func (c *Config) metadataWith(key, value string) map[string]string {
	metadata := map[string]string{}
	maps.Copy(metadata, c.Metadata)
	metadata[key] = value
	return metadata
}

// id distinguishes s from all other streams with its name, also from one that was deleted.
func (s *Stream) id() string { return s.Created.UTC().Format(time.RFC3339Nano) }

// closed reports whether the stream has given up its subjects.
func (s *Stream) closed() bool { return s.Config.Metadata[configKey] != "" }

// isTargetOf reports whether the metadata shows that a move of origin has created s.
func (s *Stream) isTargetOf(origin *Stream) bool {
	return s.Config.Metadata[originKey] == origin.id() || origin.Config.Metadata[targetKey] == s.id()
}

func (s *Stream) isMarked() bool { return s.Config.Metadata[originKey] != "" }

// original returns the configuration that the stream had before the move.
func (s *Stream) original() (c Config, err error) {
	if !s.closed() {
		return s.Config, nil
	}
	if err := json.Unmarshal([]byte(s.Config.Metadata[configKey]), &c); err != nil {
		return c, fmt.Errorf("the stream's metadata %s is damaged; remove it, and give the stream its subjects again: %w", configKey, err)
	}
	return c, nil
}

// forCluster returns the configuration of the cluster's stream after the move.
func (c *Config) forCluster(replicas int) fields {
	// The first sequence comes with the messages. Vigil ignores persist_mode, and a stream with replicas refuses it.
	f := c.all.without("first_seq", "persist_mode")
	f["num_replicas"] = replicas
	return f
}

// forMirror returns the configuration of the cluster's stream during the move. id is that of the origin.
func (c *Config) forMirror(id string, replicas int, domain string) fields {
	// A mirror would apply the first two to each message a second time. It may not have the others.
	f := c.forCluster(replicas).without("republish", "subject_transform",
		"subjects", "subject_delete_marker_ttl", "allow_atomic", "allow_batched")
	delete(f, "deny_purge") // an empty mirror needs a purge, and no update can allow that
	f["metadata"] = c.metadataWith(originKey, id)
	f["mirror"] = fields{"name": c.Name, "external": fields{"api": domainAPI(domain)}}
	return f
}

// forClosed returns the configuration with which the origin stores no more messages.
func (c *Config) forClosed(targetID string) (fields, error) {
	original, err := json.Marshal(c.all)
	f := c.all.without("republish", "subject_transform", "subject_delete_marker_ttl")
	f["subjects"] = []string{"_VIGIL.moved." + c.Name} // without subjects, a stream would get its name as a subject
	metadata := c.metadataWith(configKey, string(original))
	metadata[targetKey] = targetID
	f["metadata"] = metadata
	return f, err
}

// forSealed returns the last configuration of a closed origin. A program that updates its streams at each start
// cannot give a sealed stream its subjects again. The broker refuses new readers, and names the cluster's domain and
// address in the error.
func (c *Config) forSealed(targetID, domain, address string, newest uint64) fields {
	metadata := c.metadataWith(newestKey, strconv.FormatUint(newest, 10))
	metadata[targetKey], metadata[jsapi.MoveDomainKey], metadata[jsapi.MoveAddressKey] = targetID, domain, address
	f := c.all.without("allow_direct")
	f["sealed"], f["metadata"] = true, metadata
	return f
}

// newest returns the sequence of a sealed origin's last message that is not deleted.
func (s *Stream) newest() uint64 {
	if seq, err := strconv.ParseUint(s.Config.Metadata[newestKey], 10, 64); err == nil {
		return seq
	}
	return s.State.LastSeq
}

// domainAPI returns the prefix of the JetStream API in a domain, without the last dot.
func domainAPI(domain string) string { return "$JS." + domain + ".API" }
