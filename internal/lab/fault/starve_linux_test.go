//go:build slow

package fault

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"vigil/internal/testenv"
)

// flood writes until the peer's window and our buffer are full, and returns the number of bytes.
func flood(t *testing.T, conn *net.TCPConn) (total int) {
	t.Helper()
	defer conn.SetWriteDeadline(time.Time{})
	b := make([]byte, 64<<10)
	for begin := time.Now(); ; {
		conn.SetWriteDeadline(time.Now().Add(silence))
		n, err := conn.Write(b)
		total += n
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			do(t, err)
			continue
		}
		// If this process did not run during the timeout, the buffer may have room again.
		if info := expectEstablished(t, conn); info.Snd_wnd == 0 && info.Notsent_bytes > 0 || time.Since(begin) > bound {
			return total
		}
	}
}

// medianEcho returns the median time of several echoes. They start at different moments of the
// kernel's CPU periods of 100 ms.
func medianEcho(t *testing.T, conn net.Conn) time.Duration {
	t.Helper()
	var took [9]time.Duration
	pace := time.NewTicker(17 * time.Millisecond)
	defer pace.Stop()
	for i := range took {
		<-pace.C
		start := time.Now()
		expectEcho(t, conn, "hello")
		took[i] = time.Since(start)
	}
	slices.Sort(took[:])
	return took[len(took)/2]
}

// starveOrSkip starves p, or skips the test if that is not supported.
func starveOrSkip(t *testing.T, p *Process, share float64) *Starvation {
	t.Helper()
	s, err := p.Starve(share)
	if errors.Is(err, errors.ErrUnsupported) {
		testenv.NeedPrivilege(t, err)
	}
	do(t, err)
	t.Cleanup(func() { do(t, s.End()) })
	return s
}

func TestStarvedProcessIsLate(t *testing.T) {
	testenv.NeedAll(t)
	p := start(t, play("echo"))
	conn := dial(t, hostOf(p))
	before := medianEcho(t, conn)
	home := groupsOf(t, p.PID())
	s := starveOrSkip(t, p, 0.02)
	during := medianEcho(t, conn)
	for begin := time.Now(); during < 10*time.Millisecond && time.Since(begin) < bound; { // on a busy machine, the group may use up its share later
		during = medianEcho(t, conn)
	}
	if groupsOf(t, p.PID()) == home {
		t.Error("the process was not moved to another group")
	}
	do(t, s.End())
	do(t, s.End())
	after := medianEcho(t, conn)
	t.Logf("median echo %v, starved %v, then %v", before, during, after)
	if during < 10*time.Millisecond || during < 2*before || during < 2*after {
		t.Errorf("median echo %v, starved %v, then %v", before, during, after)
	}
	if now := groupsOf(t, p.PID()); now != home {
		t.Errorf("the process was in %q, and is now in %q", home, now)
	}
	expectNoGroups(t)
}

func TestStarvationEndsWithTheProcess(t *testing.T) {
	testenv.NeedAll(t)
	p := start(t, play("echo"))
	s := starveOrSkip(t, p, 0.1)
	p.Kill()
	waitFor(t, "the end of the starvation", s.done)
	do(t, s.End())
	expectNoGroups(t)
	if _, err := p.Starve(0.5); err == nil {
		t.Error("a dead process was starved")
	}
	for _, share := range []float64{-1, 0, 0.001, 1} {
		if _, err := p.Starve(share); err == nil {
			t.Errorf("share %v was granted", share)
		}
	}
	expectNoGroups(t)
}

// groupsOf returns the control groups of a process.
func groupsOf(t *testing.T, pid int) string {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	do(t, err)
	return string(b)
}

// expectNoGroups checks that no control group of this process remains.
func expectNoGroups(t *testing.T) {
	t.Helper()
	tree, err := findCPUHierarchy()
	do(t, err)
	left, err := filepath.Glob(fmt.Sprintf("%s/%s%d-*", tree.dir, groupPrefix, os.Getpid()))
	do(t, err)
	if left != nil {
		t.Errorf("left: %v", left)
	}
}

func TestRemoveStaleGroups(t *testing.T) {
	tree := cpuHierarchy{dir: t.TempDir()}
	dead, living := groupPrefix+"2000000000-1", fmt.Sprintf("%s%d-7", groupPrefix, os.Getpid())
	for _, name := range []string{dead, living, "vigil-20270102-1", dead + ".slice"} {
		do(t, os.Mkdir(filepath.Join(tree.dir, name), 0o755))
	}
	tree.removeStaleGroups()
	left, err := filepath.Glob(tree.dir + "/*")
	do(t, err)
	if len(left) != 3 || slices.Contains(left, filepath.Join(tree.dir, dead)) {
		t.Errorf("left: %v", left)
	}
}

// parseMountInfo understands both versions of control groups.
func TestParseMountInfo(t *testing.T) {
	dir := t.TempDir()
	for name, granted := range map[string]string{"full": "cpuset cpu io\n", "bare": "memory\n"} {
		do(t, os.MkdirAll(filepath.Join(dir, name), 0o755))
		do(t, os.WriteFile(filepath.Join(dir, name, "cgroup.subtree_control"), []byte(granted), 0o644))
	}
	for _, c := range []struct {
		name, mountinfo string
		want            cpuHierarchy
	}{
		{"version 1", "36 25 0:30 / /sys/fs/cgroup/cpu,cpuacct rw,nosuid shared:15 - cgroup cgroup rw,cpu,cpuacct\n",
			cpuHierarchy{dir: "/sys/fs/cgroup/cpu,cpuacct"}},
		{"version 2", "30 23 0:26 / DIR/full rw - cgroup2 cgroup2 rw\n", cpuHierarchy{dir: dir + "/full", unified: true}},
		{"cpu in version 1, mounted next to version 2",
			"30 23 0:26 / DIR/bare rw - cgroup2 cgroup2 rw\n31 23 0:27 / /c rw - cgroup none rw,cpuset\n32 23 0:28 / /d rw - cgroup none rw,cpu\n",
			cpuHierarchy{dir: "/d"}},
		{"neither", "30 23 0:26 / DIR/bare rw - cgroup2 cgroup2 rw\n", cpuHierarchy{}},
		{"not a mountinfo", "a b c - d\n - \nx", cpuHierarchy{}},
		{"empty", "", cpuHierarchy{}},
	} {
		got, err := parseMountInfo(strings.ReplaceAll(c.mountinfo, "DIR", dir))
		if got != c.want || (err == nil) != (c.want.dir != "") {
			t.Errorf("%s: %+v, %v; want %+v", c.name, got, err, c.want)
		}
	}
}

func TestGroupFiles(t *testing.T) {
	for _, c := range []struct {
		tree  cpuHierarchy
		files map[string]string
	}{
		{cpuHierarchy{dir: t.TempDir()}, map[string]string{"cpu.cfs_quota_us": "2000", "cpu.cfs_period_us": "100000"}},
		{cpuHierarchy{dir: t.TempDir(), unified: true}, map[string]string{"cpu.max": "2000 100000"}},
	} {
		g, err := c.tree.newGroup(0.02)
		do(t, err)
		for name, want := range c.files {
			if got, err := os.ReadFile(filepath.Join(g.dir, name)); string(got) != want || err != nil {
				t.Errorf("%s: %q, %v; want %q", name, got, err, want)
			}
		}
	}
}

func TestParseGroup(t *testing.T) {
	const both = "9:name=systemd:/s\n3:cpuset:/c\n1:cpu,cpuacct:/a:b\n0::/u/v\n"
	for _, c := range []struct {
		tree       cpuHierarchy
		text, want string
	}{
		{cpuHierarchy{dir: "/x"}, both, "/x/a:b"},
		{cpuHierarchy{dir: "/x", unified: true}, both, "/x/u/v"},
		{cpuHierarchy{dir: "/x"}, "0::/u\n", ""},
		{cpuHierarchy{dir: "/x", unified: true}, "1:cpu:/a\n::\n\n:", ""},
	} {
		if got, ok := c.tree.parseGroup(c.text); got != c.want || ok != (c.want != "") {
			t.Errorf("%+v: %q, %v; want %q", c.tree, got, ok, c.want)
		}
	}
}

func FuzzParseMountInfo(f *testing.F) {
	f.Add("36 25 0:30 / /sys/fs/cgroup/cpu rw shared:15 - cgroup cgroup rw,cpu\n30 23 0:26 / /x rw - cgroup2 cgroup2 rw\n")
	f.Add(" - \n - cgroup\na b c d e - cgroup2 x")
	f.Fuzz(func(t *testing.T, mountinfo string) {
		if tree, err := parseMountInfo(mountinfo); (err == nil) != (tree.dir != "") {
			t.Errorf("%q: %+v, %v", mountinfo, tree, err)
		}
	})
}

func TestPause(t *testing.T) {
	const pause = 200 * time.Millisecond
	p := start(t, play("echo"))
	conn := dial(t, hostOf(p))
	expectEcho(t, conn, "before")
	begin := time.Now()
	paused := make(chan error, 1)
	go func() { paused <- p.Pause(pause) }()
	for deadline := begin.Add(bound); processState(t, p.PID()) != "T"; {
		if time.Now().After(deadline) {
			t.Fatal("the process does not stop")
		}
		if len(paused) > 0 { // the pause ended before this process could check
			do(t, <-paused)
			begin = time.Now()
			go func() { paused <- p.Pause(pause) }()
		}
	}
	expectEcho(t, conn, "during")
	if took := time.Since(begin); took < pause {
		t.Errorf("an echo arrived after %v, in a pause of %v", took, pause)
	}
	do(t, <-paused)

	go func() { paused <- p.Pause(time.Hour) }()
	for processState(t, p.PID()) != "T" {
		if time.Since(begin) > bound {
			t.Fatal("the process does not stop")
		}
	}
	do(t, unix.Kill(p.PID(), unix.SIGKILL))
	// Pause also returns when the process ends.
	if err := <-paused; err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Error(err)
	}
	if p.Pause(1) == nil {
		t.Error("a dead process paused")
	}
}
