package jetstream

import "encoding/json"

// sourcesConfig has the fields of a stream's configuration that name other streams to copy.
type sourcesConfig struct {
	Mirror  json.RawMessage `json:"mirror,omitempty"`
	Sources json.RawMessage `json:"sources,omitempty"`
}

func (c *sourcesConfig) hasSources() bool { return !isEmpty(c.Mirror) || !isEmpty(c.Sources) }

// streamSources has the state of a stream's mirror or sources.
type streamSources struct{}

// checkSources returns an error if the mirror or the sources of a new or changed stream are invalid.
func (e *engine) checkSources(c *streamConfig) *apiError {
	switch {
	case !isEmpty(c.Mirror):
		return errStreamConfig("mirror is not supported")
	case !isEmpty(c.Sources):
		return errStreamConfig("sources is not supported")
	}
	c.sourcesConfig = sourcesConfig{}
	return nil
}

// updateSources starts and stops copying, as the configuration says.
func (s *stream) updateSources() {}

// stopSources stops copying, because the stream is removed.
func (s *stream) stopSources() {}
