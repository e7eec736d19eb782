// Package vfs has the files of a store, on disk or in memory. It knows nothing of their content.
//
// An [FS] is a file system with the few operations that a store needs. [Dir] returns one in a directory of the operating
// system, and [Memory] one in memory. Tests implement FS to simulate a power loss or a failing disk. Functions such as
// [ReadFile] and [Replace] work with any FS. [Directory.MoveTo] moves a whole store.
//
// Data is durable if it survives a power loss. To sync a file or a directory is to wait until its changes are durable.
//
// Clients wait for the sync of a commit, and that sync waits for all earlier work of the disk. So on Linux, this package
// does long work in pieces: [SyncInPieces] and [Replace] sync a large file piece by piece, and a [Directory] frees the
// space of a removed file in the same way. A commit then waits for one piece at most.
//
// On Windows, an operation can fail only because another program has the file open. [Waiting] repeats it.
package vfs

import "io"

// FS is the file system of a store. Names are relative to the store's directory, with slashes.
// Written data survives a power loss after File.Sync. If a file was created, renamed or removed,
// that survives a power loss after SyncDir of its directory.
type FS interface {
	// Open opens a file for reading and writing. If create is set, it creates a missing file.
	Open(name string, create bool) (File, error)
	// Rename renames a file. If there is a file with the new name, Rename replaces it atomically.
	Rename(from, to string) error
	// Remove removes a file or an empty directory.
	Remove(name string) error
	// Mkdir creates a directory. It returns no error if the directory exists.
	Mkdir(name string) error
	// List returns the names in a directory. It returns none if the directory does not exist.
	List(dir string) ([]string, error)
	SyncDir(dir string) error
}

// File is an open file of an [FS].
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Size() (int64, error)
	// Sync returns when the written data is durable.
	Sync() error
}
