package conf

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Reread refuses a file that has become empty or was cut off, and a file that includes such a file. It
// accepts any other change, as nats-server does, and also a file that was empty before.
func TestReread(t *testing.T) {
	const users = "users: [ {user: ann, password: s3cret} ]\n"
	const whole = "port: 4222\nauthorization { include users.conf }\nmax_payload: 1000000\n"
	for _, c := range []struct{ name, was, now, usersWas, usersNow, want string }{
		{"as it was", whole, whole, users, users, ""},
		{"empty", whole, "", users, users, "nats.conf: is empty"},
		{"only comments", whole, "# soon\n\n", users, users, "nats.conf: is empty"},
		{"an included file is empty", whole, whole, users, "", "users.conf: is empty"},
		{"both are still empty", "", "", "", "", ""},
		{"no longer empty", "", whole, users, users, ""},
		{"an included file was always empty", whole, whole + "debug: true\n", "", "", ""},
		{"ends within a value", whole, strings.TrimSuffix(whole, "00\n"), users, users, "nats.conf:3: the file is cut off"},
		{"ends within a password", whole, whole, "users: [ {user: ann, password: s3cret} ]", "users: [ {user: ann, password: s3c", "users.conf:1:"},
		{"the last lines were removed", whole, "port: 4222\n", users, users, ""},
		{"and the last line end, too", whole, "port: 4222", users, users, ""},
		{"has no more logins", whole, "port: 4222\nmax_payload: 5\n", users, users, ""},
		{"is wrong", whole, "port: x\n", users, users, "nats.conf:1: port: want a port"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "nats.conf")
			put := func(main, users string) {
				for name, text := range map[string]string{path: main, filepath.Join(dir, "users.conf"): users} {
					if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
						t.Fatal(err)
					}
				}
			}
			synctest.Test(t, func(t *testing.T) {
				put(c.was, c.usersWas)
				f, err := Read(path)
				if err != nil {
					t.Fatal(err)
				}
				put(c.now, c.usersNow)
				next, err := f.Reread()
				switch {
				case c.want == "" && (err != nil || next == nil):
					t.Errorf("refused: %v", err)
				case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
					t.Errorf("got %v, want %q", err, c.want)
				}
			})
		})
	}
}

// Reread waits until another program has written the whole file.
func TestRereadWaitsForTheWriter(t *testing.T) {
	path := write(t, "nats.conf", "port: 4222\nauthorization { token: s3cret }\n")
	synctest.Test(t, func(t *testing.T) {
		f, err := Read(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		go func() { // ends before Reread
			text := ""
			for _, more := range []string{"", "port: 4222\n", "authorization { token: other }\n", "max_payload: 1000\n"} {
				text += more
				time.Sleep(settleTime * 3 / 4)
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Error(err)
				}
			}
		}()
		next, err := f.Reread()
		if err != nil || next.Broker.MaxPayload != 1000 || len(next.Broker.Users) != 1 {
			t.Errorf("read too early: %+v, %v", next, err)
		}
	})
}
