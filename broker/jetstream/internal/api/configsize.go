package api

//vigil:pure

import (
	"strings"

	"vigil/broker/internal/service"
	"vigil/internal/protocol/subject"
)

// Size is the size of a stream or consumer without messages, in bytes. It depends only on the strings, lists and maps of
// the configuration. So a change of a number, such as max_ack_pending, needs no memory.
type Size struct {
	Memory int64 // approximate
	JSON   int64 // the minimum length of these strings, lists and maps in JSON
}

// The approximate memory for the parts of a configuration, apart from their strings, in bytes.
const (
	// MinConsumerMemory is for a consumer without filters.
	MinConsumerMemory = 4 << 10
	minStreamMemory   = 8 << 10
	originMemory      = 4 << 10 // a mirror or source
	elementMemory     = 64      // an element of a list or map
	tokenMemory       = 320     // a token in a [subject.Tree], if no other subject shares it
)

// Size returns the size of a consumer with this configuration.
func (c *ConsumerConfig) Size() Size {
	s := Size{Memory: MinConsumerMemory}
	s.addStrings(c.Name, c.Durable, c.Description, c.DeliverSubject, c.DeliverGroup, c.SampleFrequency)
	s.addSubjects(c.Filter()...)
	s.addList(c.PriorityGroups)
	s.addElements(len(c.BackOff), `0,`)
	s.addMetadata(c.Metadata)
	return s
}

// Size returns the size of a stream with this configuration.
func (c *StreamConfig) Size() Size {
	s := Size{Memory: minStreamMemory}
	s.addStrings(c.Name, c.Description)
	s.addSubjects(c.Subjects...)
	s.addMetadata(c.Metadata)
	if p := c.Placement; p != nil {
		s.addStrings(p.Cluster, p.Preferred)
		s.addList(p.Tags)
	}
	if t := c.SubjectTransform; t != nil {
		s.addTransform(t.Source, t.Destination)
	}
	if r := c.Republish; r != nil {
		s.addTransform(r.Source, r.Destination)
	}
	for _, origin := range c.Origins() {
		s.addOrigin(origin)
		if origin != nil && origin.Consumer != nil {
			s.addStrings(origin.Consumer.Name, origin.Consumer.DeliverSubject)
		}
	}
	return s
}

func (s *Size) addOrigin(c *SourceConfig) {
	if c == nil { // the configuration is not checked yet
		return
	}
	s.Memory += originMemory
	s.addElements(1, `{"name":""},`)
	s.addStrings(c.Name)
	if c.FilterSubject != "" {
		s.addSubjects(c.FilterSubject)
	}
	for _, t := range c.Transforms {
		s.addTransform(t.Source, t.Destination)
	}
	if c.External != nil {
		s.addStrings(c.External.API, c.External.Deliver)
	}
}

func (s *Size) addTransform(source, destination string) {
	s.addSubjects(source, destination)
	s.addElements(strings.Count(source, ".")+strings.Count(destination, "."), "") // a mapping keeps all tokens
}

func (s *Size) addSubjects(subjects ...string) {
	for _, text := range subjects {
		s.addStrings(text)
		s.JSON += int64(len(`"",`))
		s.Memory += tokenMemory * int64(min(1+strings.Count(text, "."), subject.MaxTreeTokens))
	}
}

// addMetadata skips the entries of addLevels, because clients send them back with an update.
func (s *Size) addMetadata(metadata map[string]string) {
	const maxLevelLength = 32
	for key, value := range metadata {
		isLevel := key == keyVersion || key == keyLevel || key == keyRequiredLevel
		if !isLevel || len(value) > maxLevelLength {
			s.addElements(1, `"":"",`)
			s.addStrings(key, value)
		}
	}
}

func (s *Size) addList(list []string) {
	s.addElements(len(list), `"",`)
	s.addStrings(list...)
}

// addElements adds n elements without their strings. shortest is the shortest element in JSON.
func (s *Size) addElements(n int, shortest string) {
	s.Memory += elementMemory * int64(n)
	s.JSON += int64(n * len(shortest))
}

// addStrings counts the memory for each string twice, because the store keeps the configuration as JSON.
func (s *Size) addStrings(texts ...string) {
	for _, text := range texts {
		encoded := int64(service.JSONLength(text))
		s.Memory += int64(len(text)) + encoded
		s.JSON += encoded
	}
}
