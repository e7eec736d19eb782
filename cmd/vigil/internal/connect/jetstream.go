package connect

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"vigil/internal/cli"
	"vigil/internal/protocol/jsapi"
)

// RegisterDomain adds --js-domain, for commands that call JetStreamConnector.
func (f *Flags) RegisterDomain(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.settings.Domain, "js-domain", "", "JetStream `domain` of the stream (default the context's jetstream_domain, or the domain of the server)")
}

var errAPIPrefix = errors.New("the context has jetstream_api_prefix, which is not supported; " +
	"use a context without it, with a login for the account that has the stream")

// JetStreamConnector is Connector for a command that uses JetStream. The result has the domain that the user has selected.
// It is an error if the context selects another JetStream by a prefix: the command would use the wrong streams.
func (f *Flags) JetStreamConnector() (Connector, error) {
	c, err := f.Connector()
	if err != nil {
		return c, err
	}
	domain := c.jetStream.Domain
	switch {
	case c.jetStream.APIPrefix != "":
		return c, errAPIPrefix
	case domain == "" && f.isSet("js-domain"): // the server's own domain may have a stream with the same name
		return c, cli.Usagef("--js-domain is empty; is a variable not set? Pass a name such as hub, or leave out the flag")
	case domain != "" && jsapi.CheckStreamName(domain) != nil: // both names are one token of a subject
		return c, cli.Usagef("JetStream domain %.60q (--js-domain, or jetstream_domain in the context): want a name such as hub, without spaces, dots, wildcards and slashes", domain)
	}
	c.Domain = jsapi.Domain(domain)
	return c, nil
}

// CheckOwnJetStream returns an error if the context selects a JetStream by a domain or a prefix. It is for a command that
// can use only the JetStream of the connected server.
func (c Connector) CheckOwnJetStream() error {
	const format = "the context has %s, which this command does not support; use a context without it, for a server that has the streams itself"
	switch {
	case c.jetStream.Domain != "":
		return fmt.Errorf(format, "jetstream_domain")
	case c.jetStream.APIPrefix != "":
		return fmt.Errorf(format, "jetstream_api_prefix")
	}
	return nil
}

// ExplainDomain replaces err by an error that names c.Domain, if err is noJetStream and the user has selected a domain.
// The usual advice to enable JetStream would be wrong then.
func (c Connector) ExplainDomain(err, noJetStream error) error {
	if c.Domain == "" || !errors.Is(err, noJetStream) {
		return err
	}
	return fmt.Errorf("no JetStream answers in the domain %s; check --js-domain or the context's jetstream_domain, "+
		"and that the server is connected to that domain", c.Domain)
}
