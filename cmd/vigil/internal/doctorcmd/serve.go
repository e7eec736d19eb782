package doctorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil/internal/output"
	"vigil/internal/cli"
	"vigil/internal/doctor"
	"vigil/internal/doctor/status"
)

// defaultPageAddress is the address of the web page of "vigil doctor --serve" if the user names none.
const defaultPageAddress = "127.0.0.1:8233"

// serveText and serveExample are added to the help of vigil doctor.
const serveText = `

--serve [ADDR] starts a web page with all clients instead: first those with a
problem, the message rates, and the lost connections with their causes. The servers
are queried only while the page is open. ADDR is HOST:PORT or a port; the default is
` + defaultPageAddress + `. The page has no login and shows the name, address and subjects of every
client.`

const serveExample = `
  vigil doctor --serve --monitor http://n1:8222,http://n2:8222,http://n3:8222`

// serveValue is the value of --serve: a boolean, or the address of the page, as in --serve=8080.
type serveValue struct {
	given bool
	addr  string // "" if the flag has no address
}

// Set implements pflag.Value.
func (v *serveValue) Set(text string) (err error) {
	if v.given, err = strconv.ParseBool(text); err != nil { // not a boolean, so it is the address
		v.given, v.addr = true, text
	}
	return nil
}

// String implements pflag.Value.
func (v *serveValue) String() string { return strconv.FormatBool(v.given) }

// Type implements pflag.Value.
func (v *serveValue) Type() string { return "bool" }

// registerServe adds --serve, which shows a web page in place of the report. With this flag, the
// command's argument is the address of the page, not a subject.
func (f *doctorFlags) registerServe(cmd *cobra.Command) {
	var serve serveValue
	cmd.Flags().Var(&serve, "serve", "show all clients on a web page, at http://"+defaultPageAddress+" or at the address that follows")
	cmd.Flags().Lookup("serve").NoOptDefVal = "true" // the address is optional
	cmd.Long += serveText
	cmd.Example += serveExample
	runReport := cmd.RunE // for the command without --serve
	cmd.RunE = func(cmd *cobra.Command, given []string) error {
		if !serve.given {
			return runReport(cmd, given)
		}
		for _, name := range []string{"watch", "probe", "json", "account", "connection-name"} {
			if cmd.Flags().Changed(name) {
				return cli.Usagef("--serve shows all clients on a web page; leave out --%s", name)
			}
		}
		return f.serve(cmd, cmp.Or(strings.Join(given, ""), serve.addr))
	}
}

// serve serves the page until the command is interrupted.
func (f *doctorFlags) serve(cmd *cobra.Command, address string) error {
	cli.OutliveLogReader()
	addr, err := pageAddress(address)
	if err != nil {
		return err
	}
	if f.timeout <= 0 {
		return cli.Usagef("--timeout %v: want more than 0", f.timeout)
	}
	ctx := cmd.Context()
	src, err := f.connectSources(ctx, "")
	if err != nil {
		return err
	}
	defer src.close()
	var config net.ListenConfig
	l, err := config.Listen(ctx, "tcp", addr)
	if err != nil {
		return &cli.StatusError{Status: output.StatusUnknown, Err: fmt.Errorf("%w; pass another address, such as --serve 127.0.0.1:0 for any free port", err)}
	}
	// The page shows a lost connection as an error, and keeps its older data.
	takeSnapshot := func(ctx context.Context) (*doctor.Snapshot, error) {
		src.retrySilent()
		snapshot, err := src.takeSnapshot(ctx)
		if err == nil && snapshot.ConnectionLoss != "" {
			return nil, errors.New(snapshot.ConnectionLoss)
		}
		return snapshot, err
	}
	addAccounts := func(ctx context.Context, s *doctor.Snapshot) { s.QueryAccounts(ctx, "") }
	board := status.New(takeSnapshot, addAccounts, "")
	board.HidesRules = true                                          // the port has no login
	if _, err := takeSnapshot(ctx); err != nil && ctx.Err() == nil { // the page shows the error, too, and tries again
		f.PrintNote(time.Now(), "the servers do not answer yet: "+cli.Text(err))
	}
	server := &http.Server{Handler: pageHandler(board, addr), ReadHeaderTimeout: f.timeout, IdleTimeout: time.Minute}
	ended := make(chan error, 1)
	// Ends when serve closes the server. serve waits for it below.
	go func() { ended <- server.Serve(l) }()
	fmt.Fprintln(cmd.OutOrStdout(), "http://"+l.Addr().String())
	select {
	case <-ctx.Done():
		_ = server.Close()
		<-ended
		return nil
	case err := <-ended:
		return &cli.StatusError{Status: output.StatusUnknown, Err: err}
	}
}

// pageHandler serves the page and its JSON. The Host header of a request must have an IP address,
// localhost, the host of addr or this machine's name.
func pageHandler(board *status.Board, addr string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/{$}", board.Page)
	mux.HandleFunc(status.Path, board.Status)
	host, _, _ := net.SplitHostPort(addr) // addr is valid
	machine, _ := os.Hostname()           // "" matches no request
	return status.OnlyFrom([]string{host, machine}, mux)
}

// pageAddress returns the address for the page. If text is only a port, the page listens on
// 127.0.0.1, never on all interfaces.
func pageAddress(text string) (string, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = "", text
	}
	if text == "" {
		return defaultPageAddress, nil
	}
	if _, wrong := strconv.ParseUint(port, 10, 16); wrong != nil {
		return "", &cli.UsageError{Err: errors.New("--serve " + strconv.Quote(text) + ": want HOST:PORT or a port, such as 127.0.0.1:8080, not a subject; the page shows all clients")}
	}
	if host == "" {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), nil
}
