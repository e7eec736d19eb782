// Package output has the forms in which several commands of vigil give their results: a [Record] is one line of
// --json, the statuses are those of Nagios plugins, and [ReplaceFile] writes a file that other programs read.
package output
