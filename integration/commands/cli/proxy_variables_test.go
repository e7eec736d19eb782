//go:build slow

package cli_test

import (
	"os"
	"strings"
	"testing"

	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
	"vigil/internal/testkit/pki"
)

func TestProxyTakesVariablesAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	p, url := startProxy(t, []string{
		"VIGIL_PROXY_SERVER=\ufeff\"" + natstest.Start(t).URL() + "\"\r", "VIGIL_PROXY_HEALTH= '0' ", "VIGIL_PROXY_PAUSED_WAIT=5 s\r",
		"VIGIL_PROXY_JSON=Off", `VIGIL_PROXY_TLSFIRST=""`, "VIGIL_PROXY_WITHIN=replaced by the flag",
		"VIGIL_PROXY_TLS_CA=mistyped",
		"VIGIL_PROXY_PORT=tcp://127.0.0.1:1", "VIGIL_PROXY_SERVICE_HOST=127.0.0.1", // from Kubernetes
	})
	rawconn.Dial(t, url).Exchange(t, proxyLogin, "PONG")
	p.stderr.awaitText(t, "VIGIL_PROXY_TLS_CA is unknown")
	p.stderr.awaitText(t, "health checks")
}

func TestProxyNamesAWrongVariable(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("orders"))
	keyText := string(testenv.MustGet[[]byte](t)(os.ReadFile(key)))
	valid := []string{"VIGIL_PROXY_SERVER=" + testenv.RefusingURL(t), "VIGIL_PROXY_LISTEN=0", "VIGIL_PROXY_JSON=yes"}
	for setting, status := range map[string]int{
		"SERVER=nats://u:secret@127.0.0.1:x": 2, "SERVER=a;b": 2, "SERVER=env://VIGIL_NOT_SET": 1,
		"PAUSED_WAIT=secret": 2, "WITHIN=secret": 2, "TLSFIRST=secret": 2, "LISTEN=secret": 2, "HEALTH=secret": 2,
		"CONTEXT=missing": 2, "TLSCA=missing": 1, "TLSCA=env://CA": 1, "TLSCERT=" + cert: 2, "TLSCA=" + keyText: 1,
	} {
		p := start(t, append(valid, "VIGIL_PROXY_"+setting), "", "proxy")
		testenv.Await(t, "the exit", p.ended)
		name, _, _ := strings.Cut(setting, "=")
		log := p.stderr.String()
		hasSecret := strings.Contains(log, "secret") || strings.Contains(log, strings.Split(keyText, "\n")[1])
		if p.status != status || !strings.Contains(log, `"error":"VIGIL_PROXY_`+name+": ") || hasSecret {
			t.Errorf("%s: status %d, %s", setting, p.status, log)
		}
	}
}
