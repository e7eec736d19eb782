//go:build slow

package install_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// startTLSServer starts a nats-server at n1:4222, n2:4222 and n3:4222. It writes ca.pem, cert.pem and key.pem to /root.
// The certificate is also valid for a client.
func (m machine) startTLSServer(t *testing.T, flags string) {
	t.Helper()
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("n1", "n2", "n3"))
	for name, file := range map[string]string{"ca.pem": ca.WriteCA(), "cert.pem": cert, "key.pem": key} {
		m.run(t, "/root", fmt.Sprintf("echo '%s' >%s", testenv.MustGet[[]byte](t)(os.ReadFile(file)), name))
	}
	m.run(t, "/root", `echo 192.0.2.1 n1 n2 n3 >>/etc/hosts
		systemd-run --same-dir /clone/bin/nats-server --addr 192.0.2.1 --tlscert cert.pem --tlskey key.pem `+flags)
	m.await(t, "journalctl | grep 'Server is ready'")
}

// The proxy's service needs a server, reads a private key, and follows updates and the removal of the package.
func checkProxyService(t *testing.T, clone shell) {
	commands := commandsOf(t, installPage, "The proxy as a service", 2)
	setup, withTLS := commands[0], commands[1]
	install, _, _ := strings.Cut(setup, "\n")
	m := boot(t, clone.dir)
	m.run(t, "/clone/dist", install)
	m.run(t, "/", `test "$(systemctl is-active vigil-proxy) $(systemctl is-enabled vigil-proxy)" = "inactive disabled"`)
	if got := m.run(t, "/", "systemd-analyze --man=no verify vigil-proxy.service 2>&1"); got != "" {
		t.Errorf("systemd-analyze: %s", got)
	}
	m.run(t, "/", "! systemctl start vigil-proxy")
	m.await(t, "journalctl -u vigil-proxy | grep 'set VIGIL_PROXY_SERVER in /etc/default/vigil-proxy'")

	m.run(t, "/clone/dist", setup) // also an update while the service fails, and a start before the servers
	m.await(t, "curl --fail http://127.0.0.1:8223/livez")
	m.startTLSServer(t, "--tlsverify --tlscacert ca.pem")
	m.run(t, "/root", withTLS)
	const publish = "vigil pub orders.new hello"
	m.await(t, publish)
	m.run(t, "/", "setpriv --reuid 1234 --regid 1234 --clear-groups test ! -r /etc/vigil-proxy/key.pem")

	const pid = "systemctl show --value --property MainPID vigil-proxy"
	for _, restart := range []string{install, "systemctl kill --signal QUIT vigil-proxy"} { // an update, and a crash
		before := m.run(t, "/", pid)
		m.run(t, "/clone/dist", restart)
		m.await(t, "test $("+pid+") != "+strings.TrimSpace(before))
		m.await(t, publish)
	}

	m.run(t, "/", "pid=$("+pid+`)
		dpkg --remove vigil
		test ! -e /proc/$pid
		test ! -L /etc/systemd/system/multi-user.target.wants/vigil-proxy.service
		grep ^VIGIL_PROXY_SERVER /etc/default/vigil-proxy
		dpkg --purge vigil
		test ! -e /etc/default/vigil-proxy`)
}

// The image trusts the public CAs, unless the user names others.
func checkProxyImage(t *testing.T, clone shell) {
	if _, err := exec.LookPath("podman"); err != nil {
		unsupported(t, requirePodman, err)
	}
	commands := commandsOf(t, installPage, "The image", 2)
	m := boot(t, clone.dir)
	m.startTLSServer(t, "--tls")
	m.run(t, "/clone", commands[0]+commands[1])
	m.await(t, "docker logs vigil-proxy 2>&1 | grep 'unknown authority'")
	m.run(t, "/", "docker rm --force vigil-proxy")

	// A test cannot have a server with a public certificate. So a Go program in the image verifies the root of
	// Let's Encrypt, and the proxy gets a private CA at the path of the public ones.
	const trustsPublicCA = " -i -v /clone/bin/trusts:/trusts --entrypoint /trusts vigil:local </usr/share/ca-certificates/mozilla/ISRG_Root_X1.crt"
	const ownCA = " -v /root/ca.pem:/ca.pem"
	m.run(t, "/", "docker run"+trustsPublicCA)
	m.run(t, "/", "docker run -e SSL_CERT_FILE=/ca.pem"+ownCA+trustsPublicCA+" 2>&1 | grep 'unknown authority'")
	for _, options := range []string{
		" -v /root/ca.pem:/etc/ssl/cert.pem vigil:local proxy",
		ownCA + " -e SSL_CERT_FILE=/ca.pem vigil:local proxy",
		ownCA + " vigil:local proxy --tlsca /ca.pem",
	} {
		m.run(t, "/", "docker run -d --name proxy"+options+" --server tls://n1:4222")
		m.await(t, "docker exec proxy vigil pub orders.new hello")
		m.run(t, "/", "docker rm --force proxy")
	}
}
