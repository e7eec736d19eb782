// Package movecmd has the command vigil move. It checks the command line, and connects to the broker and to the
// cluster. Package move moves the streams.
package movecmd
