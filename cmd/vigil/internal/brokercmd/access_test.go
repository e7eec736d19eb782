package brokercmd

import (
	"slices"
	"strings"
	"testing"

	"vigil/internal/testenv"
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

func TestContainerPortsNameTheFlagToAdd(t *testing.T) {
	const clients, monitoring, warning = "add --addr 0.0.0.0", "add --http_host 0.0.0.0", "warning: VIGIL_CONTAINER"
	for _, c := range []struct {
		container, args string
		want            []string
	}{
		{container: "1", want: []string{clients}},
		{container: "1", args: "-m 8222", want: []string{clients, monitoring}},
		{container: "1", args: "-m 8222 --addr 0.0.0.0", want: []string{monitoring}},
		{container: "1", args: "-m 8222 --addr 0.0.0.0 --http_host 0.0.0.0"},
		{container: "0", args: "-m 8222"},
		{container: "ture", want: []string{warning}},
	} {
		t.Setenv("VIGIL_CONTAINER", c.container)
		flags := newBrokerFlags()
		testenv.Must(t, flags.flags.Parse(strings.Fields(c.args)))
		config := testenv.MustGet[*brokerConfig](t)(flags.config(nil))
		var out strings.Builder

		(&brokerLog{out: logFile{stderr: &out}}).reportAccess(config)

		for _, text := range []string{clients, monitoring, warning} {
			if strings.Contains(out.String(), text) != slices.Contains(c.want, text) {
				t.Errorf("VIGIL_CONTAINER=%s %s: got\n%swant %q", c.container, c.args, &out, c.want)
			}
		}
	}
}
