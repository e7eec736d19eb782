//go:build slow

package conf

import (
	"errors"
	"strings"
	"testing"

	stock "github.com/nats-io/nats-server/v2/server"
)

// Errors name the line, the key and what is expected, but no secret. nats-server accepts the files with
// a star; it refuses the others, too.
func TestWrongFiles(t *testing.T) {
	const secret = "sesame-17"
	for _, c := range []struct{ text, want string }{
		{"port: 4222\nmax_payloud: 1MB", ":2: max_payloud: unknown key; did you mean max_payload?"},
		{"port: 4222\nmax_size: 1MB", ":2: max_size: unknown key; want one of listen, host,"},
		{"port:\u00a04222", ":1: port: the value contains an invisible character (U+00A0)"},
		{"\n\nport: abc", ":3: port: want a port from 1 to 65535"},
		{"* port: 70000", ":1: port: want a port from 1 to 65535"},
		{"listen: localhost", `:1: listen: want a port, or an address such as "0.0.0.0:4222"`},
		{"max_payload: 1 MB", ":1: max_payload: unexpected text after the value"},
		{"max_payload: 20MB\nmax_pending: 10MB", ":2: max_pending 10485760: want at least max_payload, 20971520"},
		{"ping_interval: 10s\nping_max: x", ":2: ping_max: want a number from 0 to 1000"},
		{"write_deadline: 1 0s", ":1: write_deadline: unexpected text after the value"},
		{"write_deadline: soon", `:1: write_deadline: want a duration such as "10s"`},
		{"accounts {A {mappings {a: b.$1}}\nB {mappings {a: b}}}", `:1: accounts.A.mappings.a: mapping of "a": `},
		{"mappings {a: [{dest: b, weight: 1}, {dest: b, weight: 2}]}", `:1: mappings.a: mapping of "a": the new subject "b" is listed twice`},
		{"accounts {A {exports: [{stream: 'a.>'}, {stream: a.b, accounts: [A]}]}\nB {imports: [{stream: {account: A, subject: a.b}}]}}", ":2: accounts.B.imports: account A does not export"},
		{"accounts {A {exports: [{stream: a}, {stream: a, accounts: [A]}]}\nB {imports: [{stream: {account: A, subject: a}}]}}", ":2: accounts.B.imports: account A does not export"},
		{"accounts {A {exports: [{stream: 'a.*', account_token_position: 2}]}\nB {imports: [{stream: {account: A, subject: a.C}}]}}", ":2: accounts.B.imports: account A does not export"},
		{"accounts {A {exports: [{stream: 'a.*', account_token_position: 1}]}}", ":1: accounts.A.exports: account_token_position: token 1 of a.* must be *"},
		{"accounts {A {exports: [{stream: a, service: b}]}}", ":1: accounts.A.exports: want either stream or service"},
		{"accounts {A {exports: [{service: a, response_type: many}]}}", ":1: accounts.A.exports.response_type: want singleton, stream or chunked"},
		{"accounts {A {exports: [{service: a, latency: {subject: b, sampling: 0%}}]}}", ":1: accounts.A.exports.latency.sampling: want 1% to 100%, or headers"},
		{"accounts {A {exports: [{service: a, latency: {sampling: 5}}]}}", ":1: accounts.A.exports.latency: want a subject for the results"},
		{"accounts {A {exports: [{service: a, latency: a}]}}", ":1: accounts.A.exports.latency: the subject a must not be an exported service"},
		{"accounts {A {exports: [{service: a, latency: b, response_type: stream}]}}", ":1: accounts.A.exports.latency: is only for a service with a single reply"},
		{"accounts {A {exports: [{stream: a, latency: b}]}}", ":1: accounts.A.exports.latency: is only for a service"},
		{"accounts {A {exports: [{stream: a, response_type: stream}]}}", ":1: accounts.A.exports.response_type: is only for a service"},
		{"debug: maybe", ":1: debug: want true or false"},
		{"server_name: 'a b'", ":1: server_name: want a name without spaces"},
		{"lame_duck_duration: \"40s\"\nlame_duck_grace_period: \"50s\"", ":1: lame_duck_duration 40s: want more than lame_duck_grace_period"},
		{"authorization {\n user: a\n password: " + secret + " x\n}", ":3: password: unexpected text after the value; put double quotes around text with spaces"},
		{"authorization {\n user: a\n password: 17\n}", ":3: authorization.password: want a string; put double quotes around text that looks like a number"},
		{"authorization { user: a, password: 17-" + secret + " }", ":1: password: put double quotes around text that starts like a number or a date"},
		{"authorization { user: a, password: \"" + secret + " }", ":1: password: \" is not closed"},
		{"authorization { token: $SECRET_WITH_SPACES }", ":1: token: the environment variable SECRET_WITH_SPACES is not a valid value"},
		{"authorization { token: $NOT_THERE }", ":1: token: $NOT_THERE is neither a key defined above nor an environment variable"},
		{"* authorization { token: $EMPTY }", ":1: authorization.token: is empty, so that every client could connect"},
		{"* authorization { user: $EMPTY, password: " + secret + " }", ":1: authorization.user: is empty, so that every client could connect"},
		{"* authorization { user: ann, password: $EMPTY }", ":1: authorization.password: ann has an empty password"},
		{"* authorization { users: [\n {user: ann, password: ''} ] }", ":2: authorization.users.password: ann has an empty password"},
		{"* accounts { A { users: [{user: ann, pass: $EMPTY}] } }", ":1: accounts.A.users.pass: ann has an empty password"},
		{"authorization { users: [{nkey: $EMPTY}] }", "authorization.users.nkey: want the public key"},
		{"authorization { token: " + secret + ", user: a, password: b }", "want either a user or a token"},
		{"authorization { user: a, password: b, users: [{user: c, password: " + secret + "}] }", "want either users, or a single user or token"},
		{"authorization { users: [{user: a, password: b}, {user: a, password: c}] }", "a is defined twice"},
		{"authorization { users: [{password: " + secret + "}] }", "authorization.users: want user or nkey"},
		{"authorization { users: {user: a} }", "authorization.users: want a list"},
		{"authorization { users: [{user: a, pasword: " + secret + "}] }", "authorization.users.pasword: unknown key; did you mean password?"},
		{"authorization { users: [{nkey: UABC}] }", "want the public key of a user"},
		{"authorization { users: [{user: a, permissions: {publish: 'a..b'}}] }", "a..b"},
		{"authorization { users: [{user: a, connection_types: [pigeon]}] }", "PIGEON"},
		{"no_auth_user: a", ":1: no_auth_user: there is no user a"},
		{"system_account: A\naccounts: {B: {}}", ":1: system_account: there is no account A"},
		{"accounts: {$G: {}}", "accounts.$G: is the default account"},
		{"* accounts: {\n A: {imports: [{stream: {account: B, subject: x}}]}\n B: {exports: [{service: x}]}}", `:2: accounts.A.imports: account B does not export the stream "x" to this account`},
		{"* accounts: {\n A: {imports: [{stream: {account: B, subject: x}}]}\n B: {exports: [{stream: x, accounts: [C]}]}}", `:2: accounts.A.imports: account B does not export`},
		{"* accounts: {\n A: {imports: [{service: {account: B, subject: x}}]}}", `:2: accounts.A.imports: there is no account "B"`},
		{"* accounts: {\n A: {exports: [{stream: 'a b'}]}}", `:2: accounts.A.exports: want stream or service with a subject`},
		{"* accounts: {\n A: {exports: x}}", `:2: accounts.A.exports: want a list such as`},
		{"* authorization { users: [{user: a, password: b}], auth_callout: {issuer: A, auth_users: [a]} }", "authorization.auth_callout: not supported"},
		{"* authorization { user: a, password: b, proxy_required: true }", "authorization.proxy_required: not supported"},
		{"* authorization { users: [{user: a, password: b, proxy_required: true}] }", "authorization.users.proxy_required: not supported"},
		{"* proxies { trusted: [{key: U}] }", "proxies: not supported"},
		{"* default_sentinel: x", "default_sentinel: not supported"},
		{"* websocket { port: 8080, no_tls: true, authorization: {token: " + secret + "} }", "websocket.authorization: not supported"},
		{"* websocket { port: 8080, no_tls: true, no_auth_user: a }", "websocket.no_auth_user: not supported"},
		{"* tls { cert_file: x, key_file: y, ocsp_peer: true }", "tls.ocsp_peer: not supported"},
		{"* cluster {\n port: 6222 }", ":1: cluster: not supported: the broker runs as a single server"},
		{`* leafnodes { port: 7422, min_version: "2.10.0" }`, "leafnodes.min_version: not supported"},
		{"* leafnodes { port: 7422, authorization { user: a, password: b, account: A } }", `:1: leafnodes: there is no account "A"`},
		{"* leafnodes { port: 7422, authorization { password: " + secret + " } }", "leafnodes.authorization: password without a user"},
		{"* leafnodes { port: 7422, authorization { users: [] } }", "leafnodes.authorization.users: want a list"},
		{"* leafnodes { port: 7422 }, accounts { A { limits { max_leafnodes: 1 } } }", "max_leafnodes: not supported"},
		{`* leafnodes { remotes [{url: "leaf://h", hub: true}] }`, "leafnodes.remotes.hub: not supported"},
		{`* leafnodes { remotes [{url: "http://a:` + secret + `@h"}] }`, ":1: leafnodes.remotes: remote 1: URL 1: want a URL such as"},
		{`* leafnodes { remotes [{url: "leaf://h", tls {pinned_certs: [a]}}] }`, "leafnodes.remotes.tls.pinned_certs: not supported"},
		{`* leafnodes { remotes [{url: "leaf://h", disabled: true}] }`, "leafnodes.remotes.disabled: not supported"},
		{"* cluster { name: a, port: 6222 }", "cluster: not supported"},
		{"* websocket { port: 8080, no_tls: true, authorization {timeout: 1, tokn: a} }", "websocket.authorization: not supported"},
		{`* leafnodes { remotes [{url: "leaf://h", account: A}] }`, `remote 1: there is no account "A"`},
		{`* leafnodes { remotes [{url: "leaf://h", account: "$SYS"}] }`, "not supported: a remote for the system account"},
		{`* leafnodes { remotes [{url: "leaf://h", nkey: "` + secret + `"}] }`, ":1: leafnodes.remotes.nkey: "},
		{"* jetstream {store_dir: x}\naccounts: {SYS: {jetstream: enabled}}, system_account: SYS", ":2: accounts.SYS.jetstream: the system account cannot have streams"},
		{"* jetstream {\n key: " + secret + " }", ":2: jetstream.key: not supported: messages would be stored unencrypted"},
		{"* jetstream { tpm { keys_file: k } }", ":1: jetstream.tpm: not supported: messages would be stored unencrypted"},
		{`max_payload: "2MB"`, ":1: max_payload: want a size without quotes"},
		{"jetstream { max_file: much }", ":1: jetstream.max_file: want a size such as 512MB"},
		{"accounts { A { jetstream { disk_max_stream_bytes: much } } }", ":1: accounts.A.jetstream.disk_max_stream_bytes: want a size such as 512MB"},
		{"jetstream { limits { max_ack_pendign: 5 } }", "jetstream.limits.max_ack_pendign: unknown key; did you mean max_ack_pending?"},
		{"jetstream { store_dri: /data }", "jetstream.store_dri: unknown key; did you mean store_dir?"},
		{"* mqtt { port: 1883 }", "mqtt: not supported"},
		{"* http: 1\nhttps: 2\n", "want either http or https"},
		{"* https_port: 8443", ":1: https_port: needs tls { … } with certificates"},
		{"websocket { port: 8080 }", ":1: websocket: want tls { … }, or no_tls: true"},
		{"websocket { port: 8080, no_tls: true, allowed_origins: [x] }", "websocket: AllowedOrigins"},
		{"tls { cert_file: /none.pem, key_file: /none.key }", ":1: tls.cert_file: open /none.pem: no such file"},
		{"tls { cert_file: x }", ":1: tls: needs key_file, too"},
		{"tls { min_version: 1.2 }", `:1: tls.min_version: unknown version: 1.2; want "1.2" or "1.3", in double quotes`},
		{"operator: /none.jwt\nresolver: MEMORY", ":1: operator: want an operator's JWT or its file: open /none.jwt"},
		{"trusted_keys: X", ":1: trusted_keys: want the public key of an operator"},
		{"include none.conf", ":1: include: open "},
		{"include \"test.conf\"", "includes itself"},
		{"* port: 1\n{", ":2: { is not closed"},
	} {
		text, onlyOurs := strings.CutPrefix(c.text, "* ")
		t.Setenv("SECRET_WITH_SPACES", secret+" "+secret)
		t.Setenv("EMPTY", "")
		path := write(t, "test.conf", text)
		_, err := Read(path)
		wrong, ok := errors.AsType[*Error](err)
		if !ok || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%q:\n got %v\nwant %s", text, err, c.want)
			continue
		}
		if p := wrong.Problems[0]; p.File != path && p.File != "" {
			t.Errorf("%q: in file %q", text, p.File)
		}
		if strings.HasPrefix(text, `include "test`) || onlyOurs {
			continue // nats-server exits, or accepts the file
		}
		o, err := stock.ProcessConfigFile(path)
		if err == nil {
			_, err = stock.NewServer(o)
		}
		if err == nil {
			t.Errorf("%q: nats-server accepts it", text)
		}
	}
}
