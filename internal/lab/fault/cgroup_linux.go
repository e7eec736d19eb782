package fault

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// cpuPeriod is the kernel's default period for CPU limits, in microseconds. A group that has used
	// up its CPU time must wait until the next period.
	cpuPeriod = 100_000
	// groupProcs is the file with the process IDs of a group. Writing an ID to this file moves the
	// process into the group.
	groupProcs = "cgroup.procs"
	// groupPrefix is the beginning of our groups' names. The ID of the process that created the
	// group follows, and a number.
	groupPrefix = "vigil-lab-cpu-pid"
	// waitThrottled waits until a group has used up its CPU time in throttlePeriods periods. Then it
	// has also used up the time that it got before the limit. On a busy machine a group may get less
	// than its share, so throttleTimeout limits the wait. throttlePollInterval is the time between
	// two checks.
	throttlePeriods      = 3
	throttleTimeout      = time.Second
	throttlePollInterval = time.Millisecond
)

// groups is the number of groups that this process has created.
var groups atomic.Uint64

// cpuHierarchy is the file system of control groups that can limit CPU time (the cpu controller).
type cpuHierarchy struct {
	dir     string // its mount point
	unified bool   // version 2
}

// group is a control group that limits CPU time.
type group struct {
	hierarchy cpuHierarchy
	dir       string // its directory
	original  string // the directory of the group from which add took the last process; remove moves processes back there
}

func findCPUHierarchy() (cpuHierarchy, error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return cpuHierarchy{}, err
	}
	return parseMountInfo(string(text))
}

// parseMountInfo finds the hierarchy in the text of a mountinfo file.
func parseMountInfo(mountinfo string) (cpuHierarchy, error) {
	for line := range strings.Lines(mountinfo) {
		// proc(5): "... mount-point options optional... - type source options".
		before, after, ok := strings.Cut(line, " - ")
		mount, system := strings.Fields(before), strings.Fields(after)
		if !ok || len(mount) < 5 || len(system) < 3 {
			continue
		}
		dir := mount[4] // the mount point
		switch system[0] {
		case "cgroup":
			if slices.Contains(strings.Split(system[2], ","), "cpu") {
				return cpuHierarchy{dir: dir}, nil
			}
		case "cgroup2":
			granted, err := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control"))
			if err == nil && slices.Contains(strings.Fields(string(granted)), "cpu") {
				return cpuHierarchy{dir: dir, unified: true}, nil
			}
		}
	}
	return cpuHierarchy{}, errors.New("no control groups with the cpu controller are mounted")
}

// newGroup creates a group whose processes together get a share of one CPU. First it removes the
// empty groups of processes that have ended.
func (t cpuHierarchy) newGroup(share float64) (*group, error) {
	t.removeStaleGroups()
	name := fmt.Sprintf("%s%d-%d", groupPrefix, os.Getpid(), groups.Add(1))
	g := &group{hierarchy: t, dir: filepath.Join(t.dir, name)}
	if err := os.Mkdir(g.dir, 0o755); err != nil {
		return nil, err
	}
	quota := strconv.Itoa(int(share * cpuPeriod))
	limits := [][2]string{{"cpu.cfs_period_us", strconv.Itoa(cpuPeriod)}, {"cpu.cfs_quota_us", quota}}
	if t.unified {
		limits = [][2]string{{"cpu.max", quota + " " + strconv.Itoa(cpuPeriod)}}
	}
	for _, l := range limits {
		if err := os.WriteFile(filepath.Join(g.dir, l[0]), []byte(l[1]), 0o644); err != nil {
			return nil, errors.Join(err, os.Remove(g.dir))
		}
	}
	return g, nil
}

// removeStaleGroups removes groups whose creator was killed. Groups that still have a process remain,
// because the kernel refuses to remove them.
func (t cpuHierarchy) removeStaleGroups() {
	dirs, _ := filepath.Glob(filepath.Join(t.dir, groupPrefix+"*"))
	for _, dir := range dirs {
		var pid, number int
		_, err := fmt.Sscanf(filepath.Base(dir), groupPrefix+"%d-%d\n", &pid, &number) // \n allows no suffix
		if err == nil && pid > 0 && unix.Kill(pid, 0) == unix.ESRCH {
			_ = os.Remove(dir)
		}
	}
}

// groupOf returns the directory of a process's group.
func (t cpuHierarchy) groupOf(pid int) (string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return "", err
	}
	home, ok := t.parseGroup(string(text))
	if !ok {
		return "", fmt.Errorf("process %d is in no control group", pid)
	}
	return home, nil
}

// parseGroup finds the group in the text of a process's cgroup file.
func (t cpuHierarchy) parseGroup(cgroups string) (home string, ok bool) {
	for line := range strings.Lines(cgroups) {
		// cgroups(7): "number:controllers:path", in version 2 "0::path".
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		controllers := strings.Split(fields[1], ",")
		isV2Group := t.unified && fields[0] == "0"
		isV1CPUGroup := !t.unified && slices.Contains(controllers, "cpu")
		if isV2Group || isV1CPUGroup {
			return filepath.Join(t.dir, fields[2]), true
		}
	}
	return "", false
}

// add moves a process into the group.
func (g *group) add(pid int) error {
	home, err := g.hierarchy.groupOf(pid)
	if err != nil {
		return err
	}
	g.original = home
	return moveTo(g.dir, pid)
}

// waitThrottled waits until the group has used up its CPU time in throttlePeriods periods, or for
// throttleTimeout.
func (g *group) waitThrottled() error {
	for deadline := time.Now().Add(throttleTimeout); time.Now().Before(deadline); time.Sleep(throttlePollInterval) {
		text, err := os.ReadFile(filepath.Join(g.dir, "cpu.stat"))
		if err != nil {
			return err
		}
		if statValue(string(text), "nr_throttled") >= throttlePeriods {
			return nil
		}
	}
	return nil
}

// statValue returns the number after name in a text with lines "name number", or 0.
func statValue(text, name string) int {
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) == 2 && fields[0] == name {
			n, _ := strconv.Atoi(fields[1])
			return n
		}
	}
	return 0
}

// remove moves the remaining processes to their original group and removes the group.
func (g *group) remove() error {
	left, err := os.ReadFile(filepath.Join(g.dir, groupProcs))
	errs := []error{err}
	for field := range strings.FieldsSeq(string(left)) {
		pid, err := strconv.Atoi(field)
		if err == nil {
			err = moveTo(g.original, pid)
		}
		if !errors.Is(err, unix.ESRCH) { // ESRCH means that the process has ended
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, os.Remove(g.dir))...)
}

// moveTo moves a process into the group at dir.
func moveTo(dir string, pid int) error {
	return os.WriteFile(filepath.Join(dir, groupProcs), []byte(strconv.Itoa(pid)), 0o644)
}
