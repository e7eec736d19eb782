package conformance

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
)

// pingAges reads PINGs for the duration d. It returns the time and the text of each.
func (c *rawClient) pingAges(d time.Duration) (ages []string) {
	start := time.Now()
	_ = c.Conn.SetReadDeadline(start.Add(d))
	for {
		line, err := c.In.ReadString('\n')
		if err != nil {
			return ages
		}
		ages = append(ages, fmt.Sprintf("%d:%s", time.Since(start).Milliseconds(), strings.TrimSpace(line)))
	}
}

func TestSilentClientGetsPingsWithAge(t *testing.T) {
	bubble(t, broker.Config{PingInterval: time.Minute}, func(t *testing.T, n *memnet.Network) {
		c := dialMem(t, n)
		defer c.Conn.Close()
		c.ready(`{"verbose":false,"protocol":1,"mutual_ms":1500}`)
		c.expectInfo("welcome", "{}")
		if _, ok := c.pinged(3 * time.Second); ok {
			t.Error("got a PING although the client had sent data")
		}
		c.write("PONG\r\n")
		got := strings.Join(c.pingAges(5*time.Second), ",")
		if want := "1500:PING 1500,3000:PING 3000,4500:PING 4500"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		c.write("+OK\r\n") // any byte counts as a sign of life
		got = strings.Join(c.pingAges(2*time.Second), ",")
		if want := "1500:PING 1500"; got != want {
			t.Errorf("after a byte from the client: got %s, want %s", got, want)
		}
	})
}

func TestOtherClientsGetPlainPings(t *testing.T) {
	bubble(t, broker.Config{PingInterval: 10 * time.Second}, func(t *testing.T, n *memnet.Network) {
		c := dialMem(t, n)
		defer c.Conn.Close()
		c.ready(quiet)
		for range 2 {
			if _, ok := c.pinged(time.Minute); !ok {
				t.Error("no plain PING")
			}
		}
	})
}

func TestReconnectedClientLearnsWhenItWasLastHeard(t *testing.T) {
	bubble(t, broker.Config{PingInterval: time.Minute}, func(t *testing.T, n *memnet.Network) {
		old := dialInfo(t, n)
		defer old.client.Conn.Close()
		old.client.ready(quiet)
		time.Sleep(2300 * time.Millisecond)

		for _, tc := range []struct {
			name, was string
			want      int64 // -1 if INFO must not contain it
		}{
			{"known", fmt.Sprintf(`{"server_id":%q,"client_id":%d}`, old.info.ServerID, old.info.ClientID), 2300},
			{"another broker's", fmt.Sprintf(`{"server_id":"N","client_id":%d}`, old.info.ClientID), -1},
			{"unknown", fmt.Sprintf(`{"server_id":%q,"client_id":4711}`, old.info.ServerID), -1},
		} {
			c := dialMem(t, n)
			c.write(`CONNECT {"verbose":false,"protocol":1,"mutual_ms":5000,"was":` + tc.was + "}\r\nPING\r\n")
			line, err := c.line()
			if tc.want >= 0 {
				var info wire.InfoLine
				if json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info); info.ReplacedSilence == nil || *info.ReplacedSilence != tc.want {
					t.Errorf("%s: %s (error %v), want %d", tc.name, line, err, tc.want)
				}
				line, err = c.line()
			}
			if line != "PONG" {
				t.Errorf("%s: %q (error %v), want the PONG", tc.name, line, err)
			}
			c.Conn.Close()
		}
	})
}

type infoClient struct {
	client *rawClient
	info   wire.InfoLine
}

// dialInfo is like dialMem and also returns the INFO.
func dialInfo(t *testing.T, n *memnet.Network) (c infoClient) {
	t.Helper()
	conn, err := n.DialContext(t.Context(), "tcp", memAddress)
	testenv.Must(t, err)
	c.client = newRaw(t, conn)
	line, err := c.client.line()
	testenv.Must(t, err)
	testenv.Must(t, json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &c.info))
	if c.info.GitCommit != wire.VigilMark {
		t.Errorf("INFO does not offer silence reports: %s", line)
	}
	return c
}

func TestMonitorShowsWhatClientsSayOfUs(t *testing.T) {
	b, m := startMonitored(t, broker.Config{})
	c := dialRaw(t, b.Addr().String())
	defer c.Conn.Close()
	c.expectInfo("greeting", "{}")
	c.ready(quiet)
	c.write("PING 1840\r\n")
	c.expect("answer", "PONG")
	_, body := m.get("/connz")
	if want := `"unheard_ms": 1840`; !strings.Contains(string(body), want) {
		t.Errorf("connz says %s, want %s", body, want)
	}
}
