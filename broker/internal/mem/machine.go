package mem

import (
	"bytes"
	"os"
	"path"
	"strconv"
)

// assumedMemory is the machine's memory, in bytes, on systems where it cannot be read.
const assumedMemory = 4 << 30

// OfMachine returns the memory that the process may use, in bytes: the memory of the machine,
// or the limit of its control group (cgroup) if that is lower. It returns assumedMemory if neither
// can be read.
func OfMachine() int64 {
	memory := int64(assumedMemory)
	if text, err := os.ReadFile("/proc/meminfo"); err == nil {
		if total := memTotal(text); total > 0 {
			memory = total
		}
	}
	group, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return memory
	}
	for _, file := range cgroupLimits(group) {
		text, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		limit, err := strconv.ParseInt(string(bytes.TrimSpace(text)), 10, 64)
		if err == nil && limit > 0 { // not "max", which means no limit
			memory = min(memory, limit)
		}
	}
	return memory
}

// memTotal returns the machine's memory from the text of /proc/meminfo, 0 if it is not there.
func memTotal(meminfo []byte) int64 {
	for line := range bytes.Lines(meminfo) {
		fields := bytes.Fields(line)
		if len(fields) == 3 && string(fields[0]) == "MemTotal:" && string(fields[2]) == "kB" {
			// kb has at most 53 bits, so the number of bytes fits an int64.
			if kb, err := strconv.ParseInt(string(fields[1]), 10, 53); err == nil {
				return kb << 10
			}
		}
	}
	return 0
}

// cgroupLimits returns the paths of the files that may contain a memory limit for a process. Its
// argument is the text of /proc/self/cgroup. The limits of the process's control group and of all
// parent groups apply, so there is a file for each of them. Versions 1 and 2 of control groups have
// different files. In a container, the container's group is the root.
func cgroupLimits(cgroup []byte) []string {
	var files []string
	for line := range bytes.Lines(cgroup) {
		// A line is 0::/path in version 2, and N:memory:/path in version 1.
		fields := bytes.SplitN(bytes.TrimSpace(line), []byte(":"), 3)
		if len(fields) != 3 {
			continue
		}
		root, name := "/sys/fs/cgroup", "memory.max"
		switch {
		case string(fields[0]) == "0" && len(fields[1]) == 0:
		case bytes.Contains(fields[1], []byte("memory")):
			root, name = "/sys/fs/cgroup/memory", "memory.limit_in_bytes"
		default:
			continue
		}
		for dir := path.Clean("/" + string(fields[2])); ; dir = path.Dir(dir) {
			files = append(files, path.Join(root, dir, name))
			if dir == "/" {
				break
			}
		}
	}
	return files
}
