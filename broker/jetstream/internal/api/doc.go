// Package api has the objects of the JetStream API: requests, answers, errors, and the configurations of streams and
// consumers with their defaults and checks.
// It also has the names of streams in the store, and the format of sizes in errors and warnings.
//
// Clients compare the codes of errors, and people read their texts. So both are those of nats-server, and so is the
// order of the checks. A check returns the first error as a *[Error], or nil.
//
// The checks here need only the configurations. Those that need other streams or consumers are in package engine.
// The configurations are also stored as JSON, so the name of a JSON field must never change.
//
// A pattern is a subject that can have wildcards. An origin is the stream that a mirror or source copies. A request is
// pedantic if the client wants an error in place of a default that it may not expect.
package api
