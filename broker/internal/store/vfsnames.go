package store

import "vigil/broker/internal/store/vfs"

// The names of package vfs that package jetstream still takes from here.
type (
	FS        = vfs.FS
	File      = vfs.File
	Directory = vfs.Directory
	Space     = vfs.Space
)

// The same for functions.
var (
	Dir     = vfs.Dir
	Memory  = vfs.Memory
	SpaceOf = vfs.SpaceOf
)
