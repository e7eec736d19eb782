package conf

import (
	"cmp"
	"context"
	"crypto/tls"
	"time"

	"vigil/auth"
	"vigil/broker"
	"vigil/broker/websocket"
)

// leafNodes reads the leafnodes map.
func (r *reader) leafNodes(in item) {
	if in.isOff() {
		return
	}
	r.fieldKeys["LeafRemotes"], r.fieldKeys["LeafPort"] = in, in
	port := &r.leafPort
	r.readMap(in, keys{
		{names: "remotes", read: func(r *reader, i item) {
			list, ok := i.value.([]*node)
			if !ok {
				r.errorf(i, `want a list such as [{url: "nats-leaf://host:7422"}]`)
			}
			for _, n := range list {
				r.file.Broker.LeafRemotes = append(r.file.Broker.LeafRemotes, r.leafRemote(item{i.key, n}))
			}
		}},
		{names: "listen", read: func(r *reader, i item) { port.Host, port.Port = r.address(i) }},
		{names: "host net", read: func(r *reader, i item) { port.Host = r.text(i) }},
		{names: "port", read: func(r *reader, i item) { port.Port = r.port(i) }},
		{names: "tls", read: func(r *reader, i item) { port.TLS = r.tlsConfig(i) }},
		{names: "authorization", read: func(r *reader, i item) { r.leafAuthorization(i, port) }},
		{names: "paused_wait", read: func(r *reader, i item) { port.PausedWait = r.pausedWait(i) }},
		{names: "no_advertise", read: func(r *reader, i item) { r.boolean(i) }}, // the broker never announces an address
		{names: "advertise leafnode_advertise", unsupported: "leaf nodes use only the URLs in their configuration"},
		{names: "min_version minimum_version", fatal: true, unsupported: "older leaf nodes could connect"},
		{names: "isolate_leafnode_interest isolate", fatal: true, unsupported: "set request_isolation in the remotes of the leaf nodes"},
		{names: "reconnect reconnect_delay reconnect_interval", unsupported: "the broker tries the next server at once"},
		{names: "dial_timeout", unsupported: "each step of an attempt to connect may take 2 s"},
		{names: "ping_interval ping_max", unsupported: "the broker detects a stale hub or leaf node in 2 s"},
		{names: "compression", unsupported: "connections to hubs and leaf nodes are not compressed"},
		{names: "write_deadline write_timeout", unsupported: "write_deadline at the top level applies to hubs and leaf nodes, too"},
	})
}

// leafRemote reads an entry of leafnodes.remotes.
func (r *reader) leafRemote(in item) broker.LeafRemote {
	remote := broker.LeafRemote{WebSocket: websocket.Upgrade}
	// login sets the method, after a first use of it has shown that it can sign.
	login := func(i item, method auth.Method) {
		if remote.Login != nil {
			r.errorf(i, "want either credentials or nkey")
		}
		if _, err := method(context.Background(), "nonce"); err != nil {
			r.errorf(i, "%v", err)
		}
		remote.Login = func(ctx context.Context, nonce string) (broker.LeafLogin, error) {
			id, err := method(ctx, nonce)
			return broker.LeafLogin{NKey: id.NKey, JWT: id.JWT, Signature: id.Signature}, err
		}
	}
	r.readMap(in, keys{
		{names: "urls url", read: func(r *reader, i item) { remote.URLs = append(remote.URLs, r.texts(i)...) }},
		{names: "account local", read: func(r *reader, i item) { remote.Account = r.text(i) }},
		{names: "credentials creds", read: func(r *reader, i item) { login(i, auth.Credentials(r.text(i))) }},
		{names: "nkey seed", read: func(r *reader, i item) { login(i, auth.Seed(r.text(i))) }},
		{names: "tls", read: func(r *reader, i item) { r.leafTLS(i, &remote) }},
		{names: "deny_imports deny_import", read: func(r *reader, i item) { remote.DenyImports = r.texts(i) }},
		{names: "deny_exports deny_export", read: func(r *reader, i item) { remote.DenyExports = r.texts(i) }},
		{names: "paused_wait", read: func(r *reader, i item) { remote.PausedWait = r.pausedWait(i) }},
		{names: "no_randomize dont_randomize", read: onlyTrue("the broker always tries the URLs in their order")},

		{names: "hub", fatal: true, unsupported: "the server that connects is always the leaf node"},
		{names: "ignore_discovered_servers", unsupported: "the broker also tries the servers that the hub announces"},
		{names: "isolate_leafnode_interest isolate request_isolation", fatal: true, unsupported: "the broker does not ask for isolation; set it at the hub"},
		{names: "compression ws_compress ws_compression websocket_compress websocket_compression",
			unsupported: "the connection to the hub is not compressed"},
		{names: "ws_no_masking websocket_no_masking", unsupported: "the broker always masks its WebSocket frames"},
		{names: "first_info_timeout dial_timeout", unsupported: "each step of an attempt to connect may take 2 s"},
		{names: "jetstream_cluster_migrate js_cluster_migrate", unsupported: "the broker's streams have no replicas"},
		{names: "proxy", fatal: true, unsupported: "the broker connects to the hub directly"},
		{names: "disabled", fatal: true, unsupported: "remove the remote from the list"},
		{names: "name", unsupported: "a remote is identified by its account and URLs"},
	})
	return remote
}

// pausedWait reads paused_wait, which nats-server does not have. 0 means no wait, like -1.
func (r *reader) pausedWait(i item) time.Duration { return cmp.Or(r.durationOrNone(i), -1) }

// leafTLS reads the tls map of a remote.
func (r *reader) leafTLS(in item, remote *broker.LeafRemote) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	remote.TLS = cfg
	var files certFiles
	r.readMap(in, keys{
		{names: "ca_file", read: func(r *reader, i item) { cfg.RootCAs = r.authorities(i) }},
		{names: "cert_file", read: func(r *reader, i item) { files.cert = i }},
		{names: "key_file", read: func(r *reader, i item) { files.key = i }},
		{names: "handshake_first first immediate", read: func(r *reader, i item) { remote.HandshakeFirst, _ = r.handshakeFirst(i) }},
		{names: "min_version", read: func(r *reader, i item) { cfg.MinVersion = r.version(i) }},
		{names: "curve_preferences", read: func(r *reader, i item) { cfg.CurvePreferences = r.curves(i) }},
		{names: "cipher_suites", read: func(r *reader, i item) {
			var weak bool
			if cfg.CipherSuites, weak = r.ciphers(i); weak {
				r.errorf(i, "some are insecure; remove them")
			}
		}},
		{names: "insecure", read: func(r *reader, i item) {
			if cfg.InsecureSkipVerify = r.boolean(i); cfg.InsecureSkipVerify {
				r.warnf(i, "the hub's certificate is not checked, so any server can get the login and the messages")
			}
		}},
		{names: "timeout", unsupported: "the handshake may take 2 s"},
		{names: "verify verify_and_map verify_cert_and_check_known_urls connection_rate_limit",
			unsupported: "it is for servers that accept connections"},
		{names: "pinned_certs ocsp_peer", fatal: true, unsupported: "the hub's certificate is only checked with ca_file"},
		{names: "allow_insecure_cipher_suites", unsupported: "the connection to the hub uses only secure cipher suites"},
		{names: "certs certificates cert_store cert_match cert_match_by cert_match_skip_invalid ca_certs_match", fatal: true,
			unsupported: "the certificate is read only from cert_file and key_file"},
	})
	if files.cert.node == nil && files.key.node == nil {
		return
	}
	if cert, ok := r.certificate(in, files); ok {
		cfg.Certificates = []tls.Certificate{cert}
	}
}
