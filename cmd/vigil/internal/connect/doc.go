// Package connect turns flags, environment variables and contexts into a connection. It also has the command
// vigil context.
//
// [Settings] are a server and a login. A context has settings under a name, in a file of the nats tool. A flag overrides
// the environment, and the environment overrides the context. In place of a value, each of them may have a reference,
// such as env://NAME.
//
// A client command embeds [Flags], and gets a [Connector] from them. The connector connects subscribers and publishers,
// and prints their events to standard error.
package connect
