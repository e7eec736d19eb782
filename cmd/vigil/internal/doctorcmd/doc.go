// Package doctorcmd has the command vigil doctor. It takes snapshots of the servers, and prints the report or serves it
// as a page. Its sources are a NATS connection, monitoring URLs, or both. Package doctor makes the diagnosis.
package doctorcmd
