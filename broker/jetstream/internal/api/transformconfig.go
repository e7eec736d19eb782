package api

//vigil:pure

import (
	"cmp"
	"slices"

	"vigil/internal/protocol/subject"
)

// transformConfig changes the subjects of messages before a stream stores them.
type transformConfig struct {
	Source      string `json:"src"`
	Destination string `json:"dest"`
}

// republishConfig makes a stream publish the messages that it has stored, under other subjects.
type republishConfig struct {
	Source      string `json:"src,omitempty"`
	Destination string `json:"dest"`
	HeadersOnly bool   `json:"headers_only,omitempty"`
}

// Mappings returns the mappings for subject_transform and republish. Each is nil if it has no destination.
func (c *StreamConfig) Mappings() (input, republish *subject.Mapping, _ *Error) {
	var err error
	switch in := c.SubjectTransform; {
	case in == nil:
	case in.Source != "" && !subject.ValidSubscribe(in.Source):
		return nil, nil, Errorf(400, 10155, "stream transform source: invalid subject %s", in.Source)
	case in.Destination != "":
		if input, err = subject.NewTransform(in.Source, in.Destination); err != nil {
			return nil, nil, Errorf(400, 10156, "stream transform: %v", err)
		}
	}
	out := c.Republish
	if out == nil || out.Destination == "" {
		return input, republish, nil
	}
	if c.Overlaps(out.Destination) {
		return nil, nil, ErrStreamConfig("stream configuration for republish destination forms a cycle")
	}
	if republish, err = subject.NewTransform(out.Source, out.Destination); err != nil {
		return nil, nil, ErrStreamConfig("stream configuration for republish with transform from '%s' to '%s' not valid", out.Source, out.Destination)
	}
	return input, republish, nil
}

// republishesTransformed reports whether the stream republishes all messages with the subjects that
// subject_transform has given them.
func (c *StreamConfig) republishesTransformed() bool {
	in, out := c.SubjectTransform, c.Republish
	return in != nil && out != nil && cmp.Or(out.Source, ">") == ">" && out.Destination == ">" && slices.Equal(c.Subjects, []string{in.Source})
}

// republishWithDefaults returns the value for the field Republish.
func (c *StreamConfig) republishWithDefaults() *republishConfig {
	if c.Republish == nil {
		return nil
	}
	out := *c.Republish
	out.Source = cmp.Or(out.Source, ">")
	if c.republishesTransformed() {
		out.Source, out.Destination = c.SubjectTransform.Destination, c.SubjectTransform.Destination
	}
	return &out
}
