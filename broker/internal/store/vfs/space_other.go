//go:build !linux && !darwin && !freebsd

package vfs

func spaceOf(string) Space { return Space{} }
