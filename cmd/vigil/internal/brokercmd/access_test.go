package brokercmd

import (
	"strings"
	"testing"
)

func TestLocalPortsNameTheLineToAdd(t *testing.T) {
	const (
		ports      = "http_port: 8222, leafnodes {port: 7422}, websocket {port: 80, no_tls: true}\n"
		clients    = "port 4222 serves only this machine without a login; to open it, write host: 0.0.0.0 in the last line"
		webSocket  = "host: 0.0.0.0 in websocket { }"
		leafNodes  = "host: 0.0.0.0 in leafnodes { }"
		pages      = "write allowed_origins: "
		monitoring = `http: "0.0.0.0:8222" in the file`
	)
	t.Setenv("VIGIL_CONTAINER", "")
	for _, c := range []struct {
		line, args string
		want       []string
	}{
		{want: []string{clients, webSocket, pages, leafNodes, monitoring}},
		{line: "host: 127.0.0.1", want: []string{webSocket, pages, leafNodes}},
		{line: "authorization {token: a}", want: []string{monitoring}},
		{args: "--addr 0.0.0.0", want: []string{webSocket, pages, leafNodes, monitoring}},
		{args: "--net 0.0.0.0 --http_host 0.0.0.0", want: []string{webSocket, pages, leafNodes}},
	} {
		flags := newBrokerFlags()
		if err := flags.flags.Parse(append(strings.Fields(c.args), "-c", writeConf(t, "", ports+c.line))); err != nil {
			t.Fatal(err)
		}
		config, err := flags.config(nil)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder

		(&brokerLog{out: logFile{stderr: &out}}).reportLocalPorts(config)

		isRight := strings.Count(out.String(), "\n") == len(c.want)
		for _, want := range c.want {
			isRight = isRight && strings.Contains(out.String(), want)
		}
		if !isRight {
			t.Errorf("%s%s: got\n%swant %q", c.line, c.args, &out, c.want)
		}
	}
}
