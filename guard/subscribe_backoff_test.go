package guard

import (
	"io"
	"testing"
	"time"
)

func TestUselessLoginsBackOff(t *testing.T) {
	var b searchBackoff
	b.setServers([]string{"own", "down"})
	now, logins := time.Now(), 0
	for end := now.Add(time.Hour); now.Before(end); now = now.Add(time.Second) {
		if !b.isDue("down", now) {
			t.Fatal("an address without an answer must be tried in each round")
		}
		b.add("down", io.EOF, false, now)
		if b.isDue("own", now) {
			b.add("own", nil, true, now)
			logins++
		}
	}
	if logins < 30 || logins > 70 {
		t.Errorf("%d logins in an hour, want about one a minute", logins)
	}
	b.add("own", nil, true, now)
	b.setServers([]string{"own", "down", "new"})
	if !b.isDue("own", now) {
		t.Error("a new server has not ended the wait")
	}
}
