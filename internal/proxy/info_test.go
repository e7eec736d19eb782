package proxy

import (
	"bytes"
	"encoding/json"
	"maps"
	"net"
	"reflect"
	"strings"
	"testing"

	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

func FuzzInfoForClient(f *testing.F) {
	for _, seed := range []string{
		`{"nonce":"a<b","new":[1,{"x":12345678901234567890}],"connect_urls":["a:1"],"ws_connect_urls":["a:2"]}`,
		`{"Connect_URLs":["a:1"],"connect_urlſ":["a:1"]}`, // nats.go would use both
		`{"tls_required":true,"tls_available":true,"tls_verify":true}`, "{\n}", `null`, `[]`, `{`,
	} {
		f.Add([]byte(seed))
	}
	decode := func(text []byte) (fields map[string]any) {
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		_ = d.Decode(&fields)
		return fields
	}
	f.Fuzz(func(t *testing.T, arg []byte) {
		line, err := infoForClient(arg, nil)
		want := decode(arg)
		if isValid := want != nil && json.Valid(arg); isValid != (err == nil) {
			t.Fatalf("error %v", err)
		}
		if err != nil {
			return
		}
		for _, hidden := range []string{"connect_urls", "ws_connect_urls", "tls_required", "tls_available", "tls_verify"} {
			maps.DeleteFunc(want, func(name string, _ any) bool { return strings.EqualFold(name, hidden) })
		}
		text, isInfo := bytes.CutPrefix(line, []byte("INFO "))
		if !isInfo || bytes.IndexAny(text, "\r\n") != len(text)-2 || !reflect.DeepEqual(decode(text), want) {
			t.Fatalf("got %q", line)
		}
	})
}

func TestClientsGetNoAddressOfTheCluster(t *testing.T) {
	t.Parallel()
	const addresses = `"connect_urls":["127.0.0.1:1"]`
	s := startFake(t, "INFO {\"nonce\":\"n1\","+addresses+"}\r\n", nil)
	p := start(t, Config{Servers: s.url})
	client := rawconn.Dial(t, p.url)
	testenv.Must(t, client.Send("CONNECT {\"lang\":\"java\"}\r\nPING\r\n"))
	testenv.Must(t, s.accept(t).Send("PONG\r\nINFO {\"later\":1,"+addresses+"}\r\n+OK\r\n"))
	if got, want := awaitLine(t, client, "+OK"), "INFO {\"nonce\":\"n1\"} \r\nPONG\r\nINFO {\"later\":1} \r\n+OK\r\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestClientGetsNothingBeforeItsFirstPong(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url, Heartbeat: heartbeat.Default()})
	client := rawconn.Dial(t, p.url)
	const request = "CONNECT {\"lang\":\"C\"}\r\nPING\r\n"
	testenv.Must(t, client.Send(request))
	server := s.accept(t)
	if got := awaitLine(t, server, "PING"); got != request {
		t.Errorf("the server got %q", got)
	}
	awaitLine(t, server, "PING") // the proxy's own, because the login is slow
	testenv.Must(t, server.Send("PONG\r\n"))
	awaitLine(t, client, "INFO")
	if got := awaitLine(t, client, "INFO"); !strings.HasPrefix(got, "PONG\r\nINFO") || !strings.Contains(got, p.second.Addr().String()) {
		t.Errorf("the client got %q, want its PONG and then the second address", got)
	}
}

// nats.go reconnects at the second port, which is on 127.0.0.1.
func TestClientOfIPv6LoopbackResumes(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("UNSUPPORTED: ", err)
	}
	l.Close()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url, Listen: "[::1]:0"})
	client, server := s.login(t, p)
	p.awaitClients(t, 1)
	server.Close()
	readRest(t, client)
	client.Close()
	p.awaitClients(t, 0)
	p.url = "nats://" + p.second.Addr().String()
	client, server = s.login(t, p)
	answerPings(client, server)
	p.awaitReconnect(t)
}
