package rig

import (
	"os"
	"strconv"
	"strings"
)

// descriptors counts the open descriptors of this process by what they refer to. It returns an empty map if there is no
// /proc. Descriptors of Go's poller are left out: they are opened once and stay open. All sockets count as one kind,
// and so do all pipes, because their numbers are always new.
func descriptors() map[string]int {
	open := make(map[string]int)
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return open
	}
	for _, e := range entries {
		target, err := os.Readlink("/proc/self/fd/" + e.Name())
		switch {
		case err != nil: // the directory itself
		case strings.HasPrefix(target, "anon_inode:[eventpoll]"), strings.HasPrefix(target, "anon_inode:[eventfd]"):
		default:
			kind, _, _ := strings.Cut(target, ":[")
			if kind == "anon_inode" {
				kind = target
			}
			open[kind]++
		}
	}
	return open
}

// increased returns the kinds of which there are more in after, and how many more.
func increased(before, after map[string]int) map[string]int {
	more := make(map[string]int)
	for kind, n := range after {
		if n > before[kind] {
			more[kind] = n - before[kind]
		}
	}
	return more
}

// process is a line of the process table.
type process struct {
	pid, parent int
	started     string // in ticks since boot; together with it, a pid is unique
	zombie      bool   // ended, but its parent has not waited for it
}

// Processes returns the process table, or nil if there is no /proc.
func Processes() []process {
	var list []process
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, err := os.ReadFile("/proc/" + e.Name() + "/stat")
		if err != nil {
			continue // it has ended
		}
		// After the name in parentheses: state, parent, …; field 22 is the start time.
		rest := string(stat[strings.LastIndexByte(string(stat), ')')+1:])
		fields := strings.Fields(rest)
		if len(fields) < 20 {
			continue
		}
		parent, _ := strconv.Atoi(fields[1])
		list = append(list, process{pid, parent, fields[19], fields[0] == "Z"})
	}
	return list
}

// children returns the children of pid, including zombies.
func children(pid int) []process {
	var list []process
	for _, p := range Processes() {
		if p.parent == pid {
			list = append(list, p)
		}
	}
	return list
}

// Descendants returns the children of pid, their children, and so on.
func Descendants(pid int) []process {
	all := Processes()
	var list []process
	known := map[int]bool{pid: true}
	for grew := true; grew; {
		grew = false
		for _, p := range all {
			if known[p.parent] && !known[p.pid] {
				known[p.pid], grew = true, true
				list = append(list, p)
			}
		}
	}
	return list
}

// Alive returns the processes of the list that still run.
func Alive(list []process) []process {
	var left []process
	for _, now := range Processes() {
		for _, p := range list {
			if p.pid == now.pid && p.started == now.started && !now.zombie {
				left = append(left, now)
			}
		}
	}
	return left
}
