package connect

import (
	"cmp"
	"crypto/tls"
	"os"

	"github.com/spf13/cobra"

	"vigil/heartbeat"
	"vigil/internal/cli"
)

// RegisterWithoutLogin adds the flags for a command that does not log in, in place of Register.
func (f *Flags) RegisterWithoutLogin(cmd *cobra.Command) {
	cmd.Flags().VarP(cli.List(&f.settings.URL), "server", "s", "server `URL`, or several separated by commas; may be repeated; tls:// for TLS (default $NATS_URL, or the context's URL)")
	f.settings.registerTLS(cmd)
	f.registerCommon(cmd)
}

// Servers has the settings for a command that does not log in.
type Servers struct {
	URLs      string
	TLS       *tls.Config
	TLSFirst  bool
	Heartbeat heartbeat.Config
}

// Servers returns the settings of the flags, the environment and the context. It does not read the files or variables
// to which their logins refer. There is no default URL.
func (f *Flags) Servers() (servers Servers, err error) {
	if servers.Heartbeat, err = f.heartbeat(); err != nil {
		return servers, err
	}
	all := f.settings.withFallback(environment())
	fromContext, err := loadContext(cmp.Or(f.context, os.Getenv("NATS_CONTEXT")), all.URL != "")
	if err != nil {
		return servers, cli.BlameFlags(err, "context")
	}
	all = all.withFallback(fromContext)
	if f.isSet("tlsfirst") { // false overrides the context, too
		all.TLSFirst = f.settings.TLSFirst
	}
	s := Settings{URL: all.URL, Cert: all.Cert, Key: all.Key, CA: all.CA, SocksProxy: all.SocksProxy, CertStore: all.CertStore}
	if err := s.resolve(); err != nil {
		return servers, err
	}
	if s.URL == "" {
		return servers, cli.Usagef("want the NATS servers, such as --server nats://n1:4222,nats://n2:4222, the same list in VIGIL_PROXY_SERVER, or a context that has a URL")
	}
	servers.URLs, servers.TLSFirst = s.URL, all.TLSFirst
	servers.TLS, err = s.TLSConfig()
	return servers, err
}
