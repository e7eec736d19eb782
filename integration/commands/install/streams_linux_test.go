//go:build slow

package install_test

import (
	"encoding/base64"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

const (
	installPage = "docs/install.md"
	brokerPage  = "docs/reference/broker.md"
)

// commandsOf returns the shell blocks of a section of a page.
func commandsOf(t *testing.T, file, section string, want int) []string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "\n## "+section+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	var blocks []string
	for _, found := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, strings.ReplaceAll(found[1], "_amd64.deb", "_"+runtime.GOARCH+".deb"))
	}
	if len(blocks) != want {
		t.Fatalf("%q has %d shell blocks, want %d", section, len(blocks), want)
	}
	return blocks
}

// store stores a message in a new stream. vigil is the command that runs the program.
func (m machine) store(t *testing.T, vigil string) {
	t.Helper()
	m.run(t, "/", vigil+` req '$JS.API.STREAM.CREATE.ORDERS' '{"name": "ORDERS", "subjects": ["orders.>"]}'`)
	if got := m.run(t, "/", vigil+" req orders.new 'three apples'"); !strings.Contains(got, `"seq":1`) {
		t.Fatalf("the message was not stored: %s", got)
	}
}

// checkStored fails the test unless the stream still has the message.
func (m machine) checkStored(t *testing.T, vigil string) {
	t.Helper()
	got := m.run(t, "/", vigil+` req '$JS.API.STREAM.MSG.GET.ORDERS' '{"seq": 1}'`)
	if !strings.Contains(got, base64.StdEncoding.EncodeToString([]byte("three apples"))) {
		t.Fatalf("the message is gone: %s", got)
	}
}

// The service keeps its streams when it restarts, when it gets a configuration file or another user, and when the
// package is updated or removed.
func checkService(t *testing.T, clone shell) {
	commands := commandsOf(t, brokerPage, "The service", 3)
	install, flags, file := commands[0], commands[1], commands[2]
	m := boot(t, clone.dir)
	m.run(t, "/clone/dist", install)
	if got := m.run(t, "/", "systemd-analyze --man=no verify vigil.service 2>&1"); got != "" {
		t.Errorf("systemd says about the unit: %s", got)
	}
	m.run(t, "/", flags)
	m.store(t, "vigil")
	m.run(t, "/", "systemctl restart vigil")
	m.checkStored(t, "vigil")

	m.run(t, "/", file)
	const shop = "NATS_USER=shop NATS_PASSWORD=change-me vigil"
	m.checkStored(t, shop)
	m.run(t, "/", `systemctl reload vigil
		timeout 100 grep -q -m1 'Reloaded server configuration' <(journalctl -u vigil --follow --lines=all 2>/dev/null)`)

	m.run(t, "/clone/dist", strings.Split(install, "\n")[0]) // an update
	m.checkStored(t, shop)
	m.run(t, "/", `sed -i 's#jetstream: enabled#jetstream { store_dir: /var/lib/vigil/other }#' /etc/vigil/nats.conf
		systemctl restart vigil
		test -d /var/lib/vigil/other/vigil-store`)

	// Streams on another disk, as the page says.
	m.run(t, "/", `install -d -o vigil /srv/streams
		sed -i 's#/var/lib/vigil/other#/srv/streams#' /etc/vigil/nats.conf
		mkdir /etc/systemd/system/vigil.service.d
		printf '[Service]\nReadWritePaths=/srv/streams\n' >/etc/systemd/system/vigil.service.d/override.conf
		systemctl daemon-reload
		systemctl restart vigil
		test -d /srv/streams/vigil-store`)

	if got := m.run(t, "/", "dpkg --purge vigil"); !strings.Contains(got, "the streams in /var/lib/vigil were kept") {
		t.Errorf("the removed package does not mention the streams: %s", got)
	}
	m.run(t, "/", "test -d /var/lib/vigil/vigil-store; test ! -e /usr/bin/vigil; test ! -e /etc/default/vigil")
}

// The image keeps its streams, in its own file system and in a volume.
func checkImage(t *testing.T, clone shell) {
	if _, err := exec.LookPath("podman"); err != nil {
		unsupported(t, requirePodman, err)
	}
	commands := commandsOf(t, brokerPage, "The image", 2)
	flags, file := commands[0], commands[1]
	m := boot(t, clone.dir)
	build := commandsOf(t, installPage, "The image", 2)[0]
	m.run(t, "/clone", build+flags)
	const vigil = "docker exec vigil vigil"
	m.store(t, vigil)
	const outside = "curl --fail http://192.0.2.1:8222/healthz" // an address that other machines use
	m.run(t, "/", "curl --fail http://127.0.0.1:8222/healthz && ! "+outside)
	m.run(t, "/clone", file)
	m.checkStored(t, "docker exec -e NATS_USER=shop -e NATS_PASSWORD=change-me vigil vigil")
	m.run(t, "/", outside)

	// If the image did not have the directory, a new volume would belong to the container's user with Podman, and to
	// root with Docker. Without a volume, the broker could not create the directory.
	const wait = "\ncurl --retry 7 --retry-all-errors http://127.0.0.1:8222/healthz"
	m.run(t, "/", "docker rm --force vigil\ndocker run -d --name vigil vigil:local broker --jetstream --http_port 8222"+wait)
	m.store(t, vigil)
	m.run(t, "/", "docker restart vigil"+wait)
	m.checkStored(t, vigil)
}
