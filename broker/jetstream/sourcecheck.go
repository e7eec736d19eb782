package jetstream

//vigil:pure

import (
	"cmp"
	"slices"
	"strings"
)

// isLocal reports whether an origin is a stream of this engine.
func (e *engine) isLocal(c *sourceConfig) bool {
	return c.External == nil || c.External.API == "" || e.domain != "" && c.External.API+"." == e.domainPrefix()
}

// checkSources returns an error if the mirror or the sources of a new or changed stream are invalid.
// It also sets mirror_direct, which a mirror takes from its origin.
func (e *engine) checkSources(c *streamConfig) *apiError {
	if !c.hasSources() {
		return nil
	}
	if err := c.checkCombinations(); err != nil {
		return err
	}
	errs := c.sourceErrors()
	keys, consumers := make(map[sourceKey]bool), make(map[[2]string]bool)
	var count comparisons
	defer meterComparisons(e.meter, &count)
	var localSubjects []string
	inLocalSubjects := make(map[*stream]bool)
	for _, source := range c.origins() {
		if err := source.check(errs, &count); err != nil {
			return err
		}
		if keys[source.key()] {
			return apiErrorf(400, 10140, "duplicate source configuration detected")
		}
		keys[source.key()] = true
		if source.Consumer != nil {
			consumer := [2]string{source.originName(), source.Consumer.Name}
			if consumers[consumer] {
				return apiErrorf(400, 10216, "duplicate stream source consumer detected")
			}
			consumers[consumer] = true
		}
		origin := e.streams[source.Name]
		if origin == nil || source.External != nil {
			continue
		}
		if exceeds(origin.config.MaxMsgSize, c.MaxMsgSize) {
			return errs.size
		}
		if source == c.Mirror {
			c.MirrorDirect = origin.config.AllowDirect
		}
		if !inLocalSubjects[origin] {
			inLocalSubjects[origin] = true
			localSubjects = append(localSubjects, origin.config.Subjects...)
		}
	}
	// Only a subject that ends with > can overlap with itself after a prefix.
	localSubjects = slices.DeleteFunc(localSubjects, func(s string) bool { return !strings.HasSuffix(s, ">") })
	for _, source := range c.origins() {
		if err := source.External.check(localSubjects, &count); err != nil {
			return err
		}
	}
	if e.copiesFrom(c, c.Name, make(map[string]bool), &count) {
		return errStreamConfig("detected cycle")
	}
	return cmp.Or(checkComparisons(&count), e.checkSourcesPerOrigin(c))
}

// maxSourcesPerOrigin limits the sources of a stream that have the same local origin. The origin has its readers in a
// list, which it searches for each of them. One source with several transforms needs only one reader.
const maxSourcesPerOrigin = 1024

// checkSourcesPerOrigin returns an error if c exceeds maxSourcesPerOrigin. A stored stream may keep what it has.
func (e *engine) checkSourcesPerOrigin(c *streamConfig) *apiError {
	var before map[string]int
	if s := e.streams[c.Name]; s != nil {
		before = e.sourcesPerOrigin(&s.config)
	}
	for name, n := range e.sourcesPerOrigin(c) {
		if n > max(maxSourcesPerOrigin, before[name]) {
			return errStreamConfig("too many sources with the same name, maximum allowed is %d: use one source with several subject transforms", maxSourcesPerOrigin)
		}
	}
	return nil
}

// sourcesPerOrigin returns the number of local sources, by the name of their origin.
func (e *engine) sourcesPerOrigin(c *streamConfig) map[string]int {
	counts := make(map[string]int)
	for _, source := range c.Sources {
		if e.isLocal(source) {
			counts[source.Name]++
		}
	}
	return counts
}

// copiesFrom reports whether the stream c gets its own messages back from the stream with that name,
// directly or through others. A source does not count if its filter excludes all subjects of c.
// visited has the streams that were examined already. The caller must then call checkComparisons.
func (e *engine) copiesFrom(c *streamConfig, name string, visited map[string]bool, count *comparisons) bool {
	visited[c.Name] = true
	e.meter.Add(len(c.origins()) / comparisonsPerWork)
	var filters []string // of the sources with that name
	for _, source := range c.origins() {
		switch origin := e.streams[source.Name]; {
		case !e.isLocal(source):
		case source.Name == name && (c.Mirror != nil || source.FilterSubject == ""):
			return true
		case source.Name == name:
			filters = append(filters, source.FilterSubject)
		case origin == nil, visited[source.Name]:
		case e.copiesFrom(&origin.config, name, visited, count):
			return true
		}
	}
	return len(filters) > 0 && newPatternList(filters, count).overlapsAny(c.Subjects)
}
