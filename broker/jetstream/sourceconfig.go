package jetstream

//vigil:pure

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"strings"
	"time"

	"vigil/broker/internal/store"
	"vigil/internal/subject"
)

// sourcesConfig has the fields of a stream's configuration that name other streams to copy.
type sourcesConfig struct {
	Mirror  *sourceConfig   `json:"mirror,omitempty"`
	Sources []*sourceConfig `json:"sources,omitempty"`
}

func (c *sourcesConfig) hasSources() bool { return c.Mirror != nil || len(c.Sources) > 0 }

// origins returns the mirror, or the sources.
func (c *sourcesConfig) origins() []*sourceConfig {
	if c.Mirror != nil {
		return []*sourceConfig{c.Mirror}
	}
	return c.Sources
}

// sourceConfig describes a mirror or a source: a stream to copy, the origin, and which of its
// messages.
type sourceConfig struct {
	Name          string            `json:"name"`
	OptStartSeq   uint64            `json:"opt_start_seq,omitempty"`
	OptStartTime  *time.Time        `json:"opt_start_time,omitempty"`
	FilterSubject string            `json:"filter_subject,omitempty"`
	Transforms    []sourceTransform `json:"subject_transforms,omitempty"`
	External      *externalOrigin   `json:"external,omitempty"`
	Consumer      *givenConsumer    `json:"consumer,omitempty"`
}

// sourceTransform selects messages of the origin. With a destination, it also changes their subjects.
type sourceTransform struct {
	Source      string `json:"src"`
	Destination string `json:"dest"`
}

// externalOrigin has the subjects that lead to an origin in another account or domain.
type externalOrigin struct {
	API     string `json:"api"`     // replaces $JS.API
	Deliver string `json:"deliver"` // prefix of the deliver subject
}

// givenConsumer is a consumer that the user has created on the origin.
type givenConsumer struct {
	Name           string `json:"name,omitempty"`
	DeliverSubject string `json:"deliver_subject,omitempty"`
}

// filter returns the subjects to copy. An empty filter selects all.
func (c *sourceConfig) filter() (f store.Filter) {
	if c.FilterSubject != "" {
		return store.Filter{c.FilterSubject}
	}
	for _, t := range c.Transforms {
		f = append(f, cmp.Or(t.Source, ">"))
	}
	return f
}

// originName returns the origin's name. For an external origin, the result also depends on its API.
func (c *sourceConfig) originName() string {
	if c.External != nil {
		return c.Name + ":" + shortHash(c.External.API)
	}
	return c.Name
}

// sourceKey tells the sources of a stream apart. Its fields are a part of the header
// Nats-Stream-Source.
type sourceKey struct{ origin, filters, destinations string }

func (k sourceKey) String() string { return k.origin + " " + k.filters + " " + k.destinations }

func (c *sourceConfig) key() sourceKey {
	var destinations []string
	for _, t := range c.Transforms {
		// A function can have spaces, but these separate the fields of the header.
		destinations = append(destinations, cmp.Or(strings.Join(strings.Fields(t.Destination), ""), ">"))
	}
	k := sourceKey{c.originName(), cmp.Or(strings.Join(c.filter(), "\f"), ">"), cmp.Or(strings.Join(destinations, "\f"), ">")}
	if c.Consumer != nil {
		k.origin += ":C=" + shortHash(c.Consumer.Name)
	}
	return k
}

// shortHash returns 8 letters and digits for a text. It must give the same result as nats-server,
// because the hashes are in stored headers and in the names of consumers.
func shortHash(text string) string {
	const alphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	sum := sha256.Sum256([]byte(text))
	hash := make([]byte, 8)
	for i := range hash {
		hash[i] = alphabet[int(sum[i])%len(alphabet)]
	}
	return string(hash)
}

// sourceErrors has the errors that differ between mirrors and sources.
type sourceErrors struct {
	kind                                        string
	name, consumer, twoFilters, overlap, size   *apiError
	ackPolicy                                   *apiError
	filterCode, destinationCode, cannotCopyCode int
}

var (
	errorsOfMirror = &sourceErrors{
		kind:       "mirror",
		name:       apiErrorf(400, 10142, "mirrored stream name is invalid"),
		consumer:   apiErrorf(400, 10213, "stream mirror consumer config is invalid"),
		twoFilters: apiErrorf(400, 10150, "mirror with multiple subject transforms cannot also have a single subject filter"),
		overlap:    apiErrorf(400, 10152, "mirror subject filters can not overlap"),
		size:       apiErrorf(400, 10030, "stream mirror must have max message size >= source"),
		ackPolicy:  apiErrorf(400, 10214, "stream mirror consumer requires flow control ack policy"),
		filterCode: 10151, destinationCode: 10154, cannotCopyCode: 10029,
	}
	errorsOfSource = &sourceErrors{
		kind:       "source",
		name:       apiErrorf(400, 10141, "sourced stream name is invalid"),
		consumer:   apiErrorf(400, 10215, "stream source consumer config is invalid"),
		twoFilters: apiErrorf(400, 10144, "source with multiple subject transforms cannot also have a single subject filter"),
		overlap:    apiErrorf(400, 10147, "source filters can not overlap"),
		size:       apiErrorf(400, 10046, "stream source must have max message size >= target"),
		ackPolicy:  apiErrorf(400, 10217, "stream source consumer requires flow control ack policy"),
		filterCode: 10145, destinationCode: 10146, cannotCopyCode: 10045,
	}
)

func (c *sourcesConfig) sourceErrors() *sourceErrors {
	if c.Mirror != nil {
		return errorsOfMirror
	}
	return errorsOfSource
}

// checkCombinations returns an error if the stream has a feature that excludes its mirror or sources.
func (c *streamConfig) checkCombinations() *apiError {
	mirror := c.Mirror != nil
	return firstBroken(
		rule{mirror && c.FirstSeq > 0, 10143, "stream mirrors can not have first sequence configured"},
		rule{mirror && len(c.Subjects) > 0, 10034, "stream mirrors can not contain subjects"},
		rule{mirror && len(c.Sources) > 0, 10031, "stream mirrors can not also contain other sources"},
	)
}

// checkMirrorUpdate returns an error if c adds or changes a mirror. An update can only remove it.
func (c *sourcesConfig) checkMirrorUpdate(old *sourcesConfig) *apiError {
	if c.Mirror != nil && !c.Mirror.equal(old.Mirror) {
		return apiErrorf(400, 10055, "stream mirror configuration can not be updated")
	}
	return nil
}

func (c *sourceConfig) equal(other *sourceConfig) bool {
	return bytes.Equal(encodeConfig(c), encodeConfig(other))
}

// check returns the first error in c, which can be nil in a request.
func (c *sourceConfig) check(errs *sourceErrors, count *comparisons) *apiError {
	switch {
	case c == nil || !validName(c.Name):
		return errs.name
	case c.Consumer != nil && (!validName(c.Consumer.Name) || !subject.ValidPublish(c.Consumer.DeliverSubject)),
		c.Consumer != nil && (c.OptStartSeq > 0 || c.OptStartTime != nil || c.FilterSubject != ""):
		return errs.consumer
	case c.FilterSubject != "" && len(c.Transforms) > 0:
		return errs.twoFilters
	case c.subjectsLength() > maxSubject:
		return errStreamConfig("the subjects of a %s are too long, maximum allowed is %d", errs.kind, maxSubject)
	}
	f := c.filter()
	for _, pattern := range f {
		if !subject.ValidSubscribe(pattern) {
			return apiErrorf(400, errs.filterCode, "%s transform source: invalid subject %s", errs.kind, pattern)
		}
	}
	if _, err := c.mappings(); err != nil {
		return apiErrorf(400, errs.destinationCode, "%s transform: %v", errs.kind, err)
	}
	conflict := eitherCovers
	if errs == errorsOfMirror { // as in nats-server, only the filters of a source may overlap in part
		conflict = subject.Overlap
	}
	if hasConflict(f, count, conflict) {
		return errs.overlap
	}
	return cmp.Or(checkComparisons(count), checkTime(c.OptStartTime))
}

// subjectsLength returns the total length of the fields that a remoteReader uses in subjects.
func (c *sourceConfig) subjectsLength() (n int) {
	if f := c.filter(); len(f) == 1 {
		n += len(f[0])
	}
	if c.External != nil {
		n += len(c.External.API) + len(c.External.Deliver)
	}
	if c.Consumer != nil {
		n += len(c.Consumer.DeliverSubject)
	}
	return n
}

// mappings returns the transforms that have a destination.
func (c *sourceConfig) mappings() (list []*subject.Mapping, err error) {
	for _, t := range c.Transforms {
		if t.Destination == "" {
			continue
		}
		m, err := subject.NewTransform(t.Source, t.Destination)
		if err != nil {
			return nil, err
		}
		list = append(list, m)
	}
	return list, nil
}

// check returns the first error in x, which can be nil. localSubjects are the subjects of the
// stream's other origins.
func (x *externalOrigin) check(localSubjects []string, count *comparisons) *apiError {
	if x == nil {
		return nil
	}
	if x.Deliver != "" {
		if !subject.ValidPublish(x.Deliver) {
			return apiErrorf(400, 10024, "stream external delivery prefix %s must not contain wildcards", x.Deliver)
		}
		for _, s := range localSubjects {
			if !count.addText(len(x.Deliver) + len(s)) {
				return checkComparisons(count)
			}
			if subject.Overlap(s, x.Deliver+"."+s) {
				return apiErrorf(400, 10022, "stream external delivery prefix %s overlaps with stream subject %s", x.Deliver, s)
			}
		}
	}
	switch {
	case x.API != "" && !subject.ValidPublish(x.API):
		return errStreamConfig("stream external api prefix %q must be a valid subject without wildcards", x.API)
	case x.API+"." == apiPrefix:
		return apiErrorf(400, 10021, "stream external api prefix %s must not overlap with %[1]s", x.API)
	}
	return nil
}
