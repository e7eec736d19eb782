package status

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// OnlyFrom rejects requests unless their Host header has an IP address, localhost or one of the names.
// This protects against DNS rebinding: an attacker's web page could have a host name that resolves to
// this machine, and then read the data of the clients.
func OnlyFrom(names []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isKnownHost(r.Host, names) {
			http.Error(w, fmt.Sprintf("%q is not a known name of this server: open the page by its IP address, or start it with --serve NAME:PORT", r.Host), http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isKnownHost reports whether the host of a request is an IP address, localhost or one of the names.
func isKnownHost(host string, names []string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.Trim(strings.TrimSuffix(host, "."), "[]")
	if _, err := netip.ParseAddr(host); err == nil || strings.EqualFold(host, "localhost") {
		return true
	}
	return slices.ContainsFunc(names, func(name string) bool { return name != "" && strings.EqualFold(host, name) })
}
