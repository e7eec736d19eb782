//go:build slow && unix

package cli_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/rawconn"
)

// SIGHUP applies the changed file. Clients that are still allowed stay connected and miss no
// message. A reload with an error, or with a setting that needs a restart, is refused. No message
// contains a password.
func TestReload(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	users := func(more string) string {
		return "host: 127.0.0.1\nport: -1\nhttp: '127.0.0.1:-1'\nauthorization { users: [ {user: ann, password: sesame}" + more + " ] }\n" +
			"websocket { host: 127.0.0.1, port: -1, no_tls: true }\n"
	}
	path := writeConf(t, filepath.Join(dir, "nats.conf"), users(", {user: bob, password: sesame}"))
	r := runBroker(t, "-c", path)
	ann, bob := rawconn.Dial(t, r.url), rawconn.Dial(t, r.url)
	for user, c := range map[string]*rawconn.Conn{"ann": ann, "bob": bob} {
		c.Exchange(t, `CONNECT {"user":"`+user+`","pass":"sesame"}`+"\r\nSUB > 1\r\nPING\r\n", "PONG")
	}
	reload := func(text, want string) {
		t.Helper()
		writeConf(t, path, text)
		if err := r.cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		r.errors.awaitText(t, want)
	}
	reload("", path+": is empty")
	reload("port: x", path+":1: port: want a port")
	reload(users("")+"port: 4222", "port cannot change from -1 to 4222")
	reload(users("")+"log_file: '"+dir+"/gone/x'", "log file: open")
	reload(users("")+"server_name: other", "server_name cannot change")
	bob.Exchange(t, "PUB a 1\r\n1\r\nPING\r\n", "PONG")
	ann.Exchange(t, "", "MSG a 1 1\r\n1\r\n")
	reload(users(", {user: carl, password: sesame}"), "Reloaded server configuration")
	rawconn.Dial(t, r.url).Exchange(t, `CONNECT {"user":"carl","pass":"sesame"}`+"\r\nPUB a 1\r\n2\r\nPING\r\n", "PONG")
	ann.Exchange(t, "", "MSG a 1 1\r\n2\r\n")
	for err := error(nil); err == nil; { // the broker disconnects bob
		_, err = bob.Read(make([]byte, 100))
		if err, ok := errors.AsType[net.Error](err); ok && err.Timeout() {
			t.Error("bob is still connected, but no longer a user")
		}
	}
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := r.cmd.Wait(); err != nil || strings.Contains(r.errors.String(), "sesame") {
		t.Errorf("exited with %v, printed %q", err, r.errors.String())
	}
}

// A reload can give JetStream to an account, and take it from another one.
func TestReloadStreamsOfAccounts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	text := func(a, b string) string {
		return "host: 127.0.0.1\nport: -1\njetstream {store_dir: '" + dir + "'}\naccounts {\n" +
			"A {jetstream: " + a + ", users: [{user: a, password: sesame}]}\nB {jetstream: " + b + ", users: [{user: b, password: sesame}]}\n}\n"
	}
	path := writeConf(t, filepath.Join(dir, "nats.conf"), text("enabled", "disabled"))
	r := runBroker(t, "-c", path)
	writeConf(t, path, text("disabled", "{max_streams: 7}"))
	if err := r.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	r.errors.awaitText(t, "Reloaded server configuration")
	for user, want := range map[string]string{"a": "not enabled for account", "b": `"max_streams":7`} {
		rawconn.Dial(t, r.url).Exchange(t, `CONNECT {"user":"`+user+`","pass":"sesame"}`+"\r\nSUB reply 1\r\nPUB $JS.API.INFO reply 0\r\n\r\n", want)
	}
}

// A reload can change the paths of the log, the pid file and the ports file. SIGUSR1 opens the log
// file again after logrotate has renamed it.
func TestReloadFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	text := func(n string) string {
		return "host: 127.0.0.1\nport: -1\nlog_file: '" + dir + "/log" + n + "'\npid_file: '" + dir + "/pid" + n + "'\nports_file_dir: '" + filepath.Join(dir, n) + "'"
	}
	for _, n := range []string{"1", "2"} {
		if err := os.Mkdir(filepath.Join(dir, n), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	path := writeConf(t, filepath.Join(dir, "nats.conf"), text("1"))
	r := runBroker(t, "-c", path)
	writeConf(t, path, text("2"))
	signal := func(s syscall.Signal, log, want string) {
		t.Helper()
		if err := r.cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, fmt.Sprintf("%q in %s", want, log), func() bool {
			got, err := os.ReadFile(filepath.Join(dir, log))
			return err == nil && strings.Contains(string(got), want)
		})
	}
	signal(syscall.SIGHUP, "log2", "Reloaded server configuration")
	for pattern, want := range map[string]int{"pid?": 2, "1/*": 0, "2/*.ports": 1} {
		if found, err := filepath.Glob(filepath.Join(dir, pattern)); len(found) != want || err != nil {
			t.Errorf("%s: %v, %v, want %d", pattern, found, err, want)
		}
	}
	if err := os.Rename(filepath.Join(dir, "log2"), filepath.Join(dir, "moved")); err != nil {
		t.Fatal(err)
	}
	signal(syscall.SIGUSR1, "log2", "")
	signal(syscall.SIGHUP, "log2", "Reloaded server configuration")
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := r.cmd.Wait(); err != nil {
		t.Error(err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "pid?")); len(left) != 0 || err != nil {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// A user of the system account can reload the file, and gets the error.
func TestReloadByMessage(t *testing.T) {
	t.Parallel()
	conf := func(more string) string {
		return "host: 127.0.0.1\nport: -1\naccounts { $SYS { users: [ {user: admin, password: sesame} ] }, A { users: [ {user: ann, password: sesame}" + more + " ] } }\n"
	}
	path := writeConf(t, filepath.Join(t.TempDir(), "nats.conf"), conf(""))
	r := runBroker(t, "-c", path)
	connect := func(user string) (*nats.Conn, error) {
		return natsclient.Connect(r.url, nats.UserInfo(user, "sesame"))
	}
	admin, err := connect("admin")
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	reload := func(text, want string) {
		t.Helper()
		writeConf(t, path, text)
		m, err := admin.Request("$SYS.REQ.SERVER."+admin.ConnectedServerId()+".RELOAD", nil, time.Minute)
		if err != nil || !strings.Contains(string(m.Data), want) {
			t.Fatalf("got %v, %v; want %s", m, err, want)
		}
	}
	reload("port: x", `"error":{"code":500`)
	reload(conf(", {user: bob, password: sesame}"), `{"server":{`)
	bob, err := connect("bob")
	if err != nil {
		t.Fatalf("after the reload: %v", err)
	}
	bob.Close()
}
