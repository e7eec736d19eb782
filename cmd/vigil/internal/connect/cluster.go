package connect

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"vigil/internal/cli"
)

// ClusterFlags are the flags that begin with --to. They name a second server, the cluster to which vigil move takes streams.
type ClusterFlags struct {
	settings Settings
	context  string
}

// Register adds the flags to cmd.
func (f *ClusterFlags) Register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.Var(cli.List(&f.settings.URL), "to", "`URL` of the cluster for clients, or several separated by commas; may be repeated; tls:// for TLS")
	flags.StringVar(&f.context, "to-context", "", "`name` or file of a context with the cluster's URL and login")
	flags.StringVar(&f.settings.User, "to-user", "", "user name in the cluster")
	flags.StringVar(&f.settings.Password, "to-password", "", "password in the cluster; other users of the machine can read a command line, so prefer env://NAME or file:///path")
	flags.StringVar(&f.settings.Token, "to-token", "", "token for the cluster")
	flags.StringVar(&f.settings.Creds, "to-creds", "", "`file` with the JWT and seed of a user in the cluster")
	flags.StringVar(&f.settings.NKey, "to-nkey", "", "`file` with the seed of a user in the cluster")
	flags.StringVar(&f.settings.Cert, "to-tlscert", "", "`file` with the client's certificate for the cluster")
	flags.StringVar(&f.settings.Key, "to-tlskey", "", "`file` with this certificate's private key")
	flags.StringVar(&f.settings.CA, "to-tlsca", "", "`file` with the CAs to trust for the cluster")
	flags.BoolVar(&f.settings.TLSFirst, "to-tlsfirst", false, "start the TLS handshake with the cluster at once")
	_ = cmd.RegisterFlagCompletionFunc("to-context", completeContexts)
}

// Connector returns the connector for the cluster. It gets no login from the environment or from the selected
// context: these are the broker's secrets.
func (f *ClusterFlags) Connector(broker Connector) (c Connector, err error) {
	s := f.settings
	if f.context != "" {
		fromContext, err := loadContext(f.context, s.URL != "")
		if err != nil {
			return c, err
		}
		s.needsTLS = fromContext.demandsTLSOf(s.URL)
		s = s.withFallback(fromContext)
	}
	if err := s.resolve(); err != nil {
		return c, fmt.Errorf("the cluster: %w", err)
	}
	switch {
	case s.URL == "":
		return c, cli.Usagef("want the cluster, such as --to nats://cluster.example:4222, or --to-context with a context that has a URL")
	case (s.Cert == "") != (s.Key == ""):
		return c, cli.Usagef("a client certificate for the cluster needs both --to-tlscert and --to-tlskey")
	}
	c = broker
	c.url, c.auth, c.tlsFirst, c.inboxPrefix = s.URL, s.authMethod(), s.TLSFirst, cmp.Or(s.InboxPrefix, broker.inboxPrefix)
	c.jetStream = s.jetStreamSettings
	c.TLS, err = s.TLSConfig()
	return c, err
}
