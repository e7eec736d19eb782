// Package conf reads configuration files of nats-server into a broker.Config:
//
//	f, err := conf.Read("nats.conf")
//	...
//	b, err := broker.Start(f.Broker)
//
// This broker does not support some settings of nats-server. If ignoring one could lose or misdirect
// messages, or change who can connect, Read returns an error. For the others it adds a warning to
// File.Warnings.
//
// Errors name the file, the line, the key and what is expected. They contain no secrets.
package conf
