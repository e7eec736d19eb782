package conf

import (
	"crypto/tls"
	"strings"

	"vigil/broker"
	"vigil/broker/websocket"
)

// websocketConfig has the settings of the websocket map. The fields of type item also have the key and
// its line in the file, for error messages.
type websocketConfig struct {
	key           item
	port          int
	plain         bool // no_tls
	tls           *broker.TLS
	noAuthUserKey item
	jwtCookieKey  item
	cfg           websocket.Config
}

func (r *reader) websocket(i item) {
	ws := &r.ws
	ws.key = i
	text := func(to *string) func(*reader, item) { return func(r *reader, i item) { *to = r.text(i) } }
	r.readMap(i, keys{
		{names: "listen", read: func(r *reader, i item) { ws.cfg.Host, ws.port = r.address(i) }},
		{names: "host net", read: text(&ws.cfg.Host)},
		{names: "port", read: func(r *reader, i item) { ws.port = r.port(i) }},
		{names: "no_tls", read: func(r *reader, i item) { ws.plain = r.boolean(i) }},
		{names: "tls", read: func(r *reader, i item) { ws.tls = r.tlsConfig(i) }},
		{names: "same_origin", read: func(r *reader, i item) { ws.cfg.SameOrigin = r.boolean(i) }},
		{names: "allowed_origins allowed_origin allow_origins allow_origin origins origin", read: func(r *reader, i item) { ws.cfg.AllowedOrigins = r.allowList(i, "origin") }},
		{names: "compression compress", read: func(r *reader, i item) { ws.cfg.Compression = r.boolean(i) }},
		{names: "handshake_timeout", read: func(r *reader, i item) { ws.cfg.HandshakeTimeout = r.durationOrNone(i) }},
		{names: "user_cookie", read: text(&ws.cfg.UserCookie)},
		{names: "pass_cookie", read: text(&ws.cfg.PasswordCookie)},
		{names: "token_cookie", read: text(&ws.cfg.TokenCookie)},
		{names: "jwt_cookie", read: func(r *reader, i item) { ws.cfg.JWTCookie, ws.jwtCookieKey = r.text(i), i }},
		{names: "no_auth_user", read: func(r *reader, i item) { ws.noAuthUserKey = i }},
		{names: "authorization authentication", fatal: true, harmless: "timeout", unsupported: "WebSocket clients use the users of the broker"},
		{names: "advertise", unsupported: "the web page must contain the address to connect to"},
		{names: "headers", unsupported: "responses have the standard headers"},
		{names: "ping_interval", unsupported: "the broker's ping_interval applies"},
	})
}

// finishWebSocket sets File.WebSocket, after the whole file was read.
func (r *reader) finishWebSocket() {
	ws := &r.ws
	if ws.port == 0 {
		return // without a port there is no WebSocket, as in nats-server
	}
	if ws.cfg.Host == "" {
		ws.cfg.Host = "0.0.0.0"
	}
	ws.cfg.Port = max(ws.port, 0) // any free port is -1 in the file, and 0 in Config
	switch t := ws.tls; {
	case t != nil && t.Config.ClientAuth == tls.RequireAndVerifyClientCert && t.MapUsers:
		r.errorf(ws.key, "verify_and_map is not supported for WebSocket: clients must log in")
	case t != nil && len(t.PinnedCerts) > 0:
		r.errorf(ws.key, "pinned_certs is not supported for WebSocket: any certificate would be accepted")
	case t != nil:
		ws.cfg.TLS = t.Config
	case !ws.plain:
		r.errorf(ws.key, "want tls { … }, or no_tls: true if a proxy adds TLS or the network is trusted")
	}
	if ws.noAuthUserKey.node != nil && r.text(ws.noAuthUserKey) != r.file.Broker.NoAuthUser {
		r.errorf(ws.noAuthUserKey, "not supported here: set no_auth_user outside of websocket")
	}
	if ws.jwtCookieKey.node != nil && r.file.Broker.Login == nil {
		r.errorf(ws.jwtCookieKey, "needs operator, which defines whose JWTs are accepted")
	}
	if err := ws.cfg.Validate(); err != nil {
		r.errorf(ws.key, "%s", strings.TrimPrefix(err.Error(), "websocket: "))
		return
	}
	r.file.WebSocket = &ws.cfg
}
