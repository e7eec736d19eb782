package matrix

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/natsjs"
)

//go:embed contender.mjs
var natsJSProgram []byte

const (
	natsJSFile = "contender.mjs"
	modulesDir = "node_modules"
)

// natsJSReconnectWait is the longest time that nats.js waits between two connections to the same address.
const natsJSReconnectWait = 2100 * time.Millisecond

// ErrNoNATSJS is returned if nats.js is chosen and not installed.
var ErrNoNATSJS = errors.New("it is not installed here")

// IsNATSJS reports whether the client of that name is nats.js, which must be installed.
func IsNATSJS(name string) bool {
	c, err := lab.ContenderNamed(name)
	return err == nil && c.NATSJS != nil
}

// placeNATSJS writes the program to the directory scratch, with a link to the modules that the program needs.
func (m Matrix) placeNATSJS(scratch string) error {
	if err := os.WriteFile(filepath.Join(scratch, natsJSFile), natsJSProgram, 0o600); err != nil {
		return fmt.Errorf("lab: nats.js: %w", err)
	}
	if err := os.Symlink(filepath.Join(m.NATSJS, modulesDir), filepath.Join(scratch, modulesDir)); err != nil {
		return fmt.Errorf("lab: nats.js: %w", err)
	}
	return nil
}

// startNATSJS starts the program that uses nats.js, and waits until it has subscribed. It is the value of
// [lab.Contender.Start] for these clients.
func startNATSJS(ctx context.Context, s *lab.Stage, x *lab.ClientProcess) error {
	addr, settings := s.Servers[0].Addr(), *x.NATSJS
	settings.User, settings.Password = s.Login()
	if settings.BehindProxy {
		if err := s.StartVigilProxy(ctx, x); err != nil {
			return err
		}
		addr = x.VigilProxy.URL()
	}
	options, err := json.Marshal(settings)
	if err != nil {
		return fmt.Errorf("lab: nats.js: %w", err)
	}
	args := []string{filepath.Join(s.Dir, natsJSFile), x.Name, addr, lab.Subject, string(options)}
	if s.PublishEvery > 0 {
		args = append(args, x.PublishesTo(), strconv.FormatInt(s.PublishEvery.Milliseconds(), 10))
	}
	x.Proc, err = fault.StartProcess(ctx, fault.Command{Path: natsjs.Node, Args: args, Host: x.Host, Stderr: x.Record})
	return err
}
