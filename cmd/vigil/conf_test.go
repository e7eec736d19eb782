package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func writeConf(t *testing.T, path, text string) string {
	t.Helper()
	if path == "" {
		path = filepath.Join(t.TempDir(), "nats.conf")
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Flags override the file. Settings in neither have nats-server's defaults.
func TestFlagsBeforeFile(t *testing.T) {
	path := writeConf(t, "", "port: 4333\nmax_payload: 5KB\nserver_name: file\nhttp_port: 8333\nping_interval: \"7s\"\npid_file: '/run/a'")
	for _, c := range []struct{ args, want string }{
		{"", "0.0.0.0:4333 file 5120 0.0.0.0:8333 /run/a"},
		{"-a 127.0.0.1 -p 4444 --max_payload 6KB -P /run/b --connect_urls a:1,b:2", "127.0.0.1:4444 file 6144 127.0.0.1:8333 /run/b a:1 b:2"},
		{"-n flag --http_host ::1 -m 0", "0.0.0.0:4333 flag 5120 ::1:0 /run/a"},
		{"-p 0", "0.0.0.0:0 file 5120 0.0.0.0:8333 /run/a"},                  // the default port
		{"-p 4222 -a 0.0.0.0", "0.0.0.0:4222 file 5120 0.0.0.0:8333 /run/a"}, // a flag with the default value overrides the file, too
	} {
		line := newBrokerFlags()
		if err := line.flags.Parse(append(strings.Fields(c.args), "-c", path)); err != nil {
			t.Fatal(err)
		}
		p, err := line.config(nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := summarize(p); got != c.want {
			t.Errorf("%s: got %s, want %s", c.args, got, c.want)
		}
	}
}

func summarize(p *brokerConfig) string {
	parts := []string{p.Host + ":" + strconv.Itoa(p.Port), p.Name, strconv.Itoa(p.MaxPayload), p.MonitorHost + ":" + strconv.Itoa(p.MonitorPort), p.files.pid}
	return strings.Join(append(parts, p.ConnectURLs...), " ")
}

func TestCheckConfiguration(t *testing.T) {
	t.Parallel()
	good := writeConf(t, "", "port: 4222\nsyslog: true")
	out := runProgram(t, 0, "broker", "-t", "-c", good)
	if !strings.Contains(out, good+":2: syslog: has no effect") || !strings.HasSuffix(out, "configuration file "+good+" is valid\n") {
		t.Errorf("printed %q", out)
	}
	bad := writeConf(t, "", "prt: 4222\nauthorization { user: a, password: sesame, x: 1 }")
	for _, args := range [][]string{{"broker", "-t", "-c", bad}, {"broker", "-c", bad}} {
		out = runProgram(t, 1, args...)
		if !strings.HasPrefix(out, "vigil: "+bad+":1: prt: ") || strings.Count(out, "\n") != 2 || strings.Contains(out, "sesame") {
			t.Errorf("printed %q", out)
		}
	}
	if out := runProgram(t, 2, "broker", "-t"); !strings.Contains(out, "name it with -c FILE") {
		t.Errorf("printed %q", out)
	}
	if out := runProgram(t, 1, "broker", "-c", "/none.conf"); !strings.Contains(out, "/none.conf: no such file") {
		t.Errorf("printed %q", out)
	}
}

// The broker prints one line about who can connect. It is a warning if everyone can.
func TestDescribeAccess(t *testing.T) {
	for text, want := range map[string]string{
		"":                "warning: no login configured: everyone who can reach port 4222 can publish and subscribe; configure users in a file for -c, or listen on 127.0.0.1",
		"host: localhost": "no login configured: every user of this machine can publish and subscribe",
		"host: 127.0.0.1\nwebsocket {port: 80, no_tls: true}":                                      "warning: no login configured: everyone who can reach",
		"authorization {token: a}":                                                                 "login required: a token",
		"authorization {user: ann, password: a}":                                                   "login required: user ann",
		"authorization {users: [{user: a, password: a}, {user: b, password: b}]}":                  "login required: one of 2 users",
		"no_auth_user: a\nauthorization {users: [{user: a, password: a}, {user: b, password: b}]}": "everyone who can reach port 4222 can connect without a login, as user a",
	} {
		line := newBrokerFlags()
		line.path = writeConf(t, "", text)
		p, err := line.config(nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := describeAccess(p); !strings.HasPrefix(got, want) || strings.Contains(got, "\n") {
			t.Errorf("%q: printed %q, want %q", text, got, want)
		}
	}
}

// With log_file, the broker writes its notices to the file instead of standard error.
func TestLogFile(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "log")
	path := writeConf(t, "", "host: 127.0.0.1\nport: -1\nsyslog: true\nlogtime: false\ndebug: true\nlog_file: '"+log+"'\nauthorization {token: sesame}\nwebsocket {host: 127.0.0.1, port: -1, no_tls: true}")
	r := runBroker(t, "-c", path)
	r.dial(t).exchange(t, `CONNECT {"auth_token":"open sesame"}`+"\r\n", "Authorization Violation")
	r.dial(t).exchange(t, `CONNECT {"auth_token":"sesame","name":"a\u001b[2Jb","lang":"go","version":"1.2.3"}`+"\r\nPING\r\n", "PONG")
	if err := r.cmd.Process.Signal(stopSignals[0]); err != nil {
		t.Fatal(err)
	}
	if err := r.cmd.Wait(); err != nil || r.errors.String() != "" {
		t.Errorf("exited with %v, printed %q", err, r.errors.String())
	}
	text := read(t, log)
	for _, want := range []string{"syslog: has no effect", "login required: a token", "websocket: ws://127.0.0.1:", `msg="login refused"`, `as="a token"`,
		`msg="client connected" client=2 remote=127.0.0.1:`, `name="a\x1b[2Jb"`, "lang=go version=1.2.3\n", "lang=go version=1.2.3 reason="} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in the log", want)
		}
	}
	if strings.Contains(text, "sesame") || strings.Contains(text, "time=") {
		t.Errorf("the log has a secret, or the time: %s", text)
	}
}

// The broker accepts long flags with one dash, as nats-server does.
func TestFlagsWithOneDash(t *testing.T) {
	for line, want := range map[string]string{
		"broker -config a.conf -js -sd /data":  "broker --config a.conf --jetstream --store_dir /data",
		"broker -config=a.conf -http_port=1":   "broker --config=a.conf --http_port=1",
		"broker --js -DV -sd=/data -sl=reload": "broker --jetstream -D -V --store_dir=/data --signal=reload",
		"broker -p 1 -p4222 -D --port -1":      "broker -p 1 -p4222 -D --port -1",
		"broker -log x -nothing - --":          "broker --log_file x -nothing - --",
		"broker --log x --log=y -log=z":        "broker --log_file x --log_file=y --log_file=z",
		"broker --log --log=false --log":       "broker --log --log=false --log",
		"broker -logtime --p 1 --DVV=false":    "broker --logtime -p 1 -D=false -V=false",
		"broker --pass -js -Dn -tls -nx -js":   "broker --pass -js -Dn -tls -nx --jetstream",
		"broker --log false --log=off":         "broker --log false --log=off",
		"broker -tc a.conf -- -js":             "broker -tc a.conf -- -js",
		"sub -config x":                        "sub -config x",
	} {
		if got := strings.Join(withLongFlags(strings.Fields(line)), " "); got != want {
			t.Errorf("%s: got %s", line, got)
		}
	}
}
