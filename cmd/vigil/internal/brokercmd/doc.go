// Package brokercmd has the commands that run a broker: vigil broker, and vigil test-broker, which fails on request.
//
// vigil broker accepts nats-server's flags, configuration files and signals. A flag overrides the file. The run files
// are the pid file and the ports file, in which other programs find the running broker.
package brokercmd
