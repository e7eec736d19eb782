package twoservers_test

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testsupport/testenv"
)

func init() {
	roles["server"], roles["crowd"], roles["counter"] = role(beServer), role(beCrowd), role(beCounter)
}

// role makes a program out of start. Its argument is a configuration in JSON. When start has returned, the program writes
// a line. Then it reads requests from its standard input, and writes the answers, until the input ends.
func role[Config, Request, Answer any](start func(Config) (func(Request) (Answer, error), error)) func([]string) error {
	return func(args []string) error {
		var cfg Config
		if err := json.Unmarshal([]byte(args[0]), &cfg); err != nil {
			return err
		}
		handle, err := start(cfg)
		if err != nil {
			return err
		}
		in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
		var answer Answer
		for {
			if err := out.Encode(answer); err != nil {
				return err
			}
			var request Request
			if err := in.Decode(&request); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			if answer, err = handle(request); err != nil {
				return err
			}
		}
	}
}

// process is a running role.
type process[Request, Answer any] struct {
	t   testing.TB
	cmd *exec.Cmd
	in  *json.Encoder
	out *json.Decoder
}

// startProcess starts a role, and waits until it is ready.
func startProcess[Request, Answer any](t testing.TB, name string, cfg any) *process[Request, Answer] {
	t.Helper()
	arg, err := json.Marshal(cfg)
	testenv.Must(t, err)
	self, err := os.Executable()
	testenv.Must(t, err)
	cmd := exec.Command(self, name, string(arg))
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	testenv.Must(t, err)
	out, err := cmd.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, cmd.Start())
	p := &process[Request, Answer]{t: t, cmd: cmd, in: json.NewEncoder(in), out: json.NewDecoder(out)}
	t.Cleanup(p.kill)
	testenv.Must(t, p.out.Decode(new(Answer)))
	return p
}

func (p *process[Request, Answer]) call(request Request) (answer Answer) {
	p.t.Helper()
	testenv.Must(p.t, p.in.Encode(request))
	testenv.Must(p.t, p.out.Decode(&answer))
	return answer
}

// kill ends the process. More than one call is harmless.
func (p *process[Request, Answer]) kill() {
	p.cmd.Process.Kill()
	p.cmd.Wait()
}

type serverConfig struct {
	Port, ClusterPort int
	Routes            string
	CertFile, KeyFile string // empty without TLS
}

type serverStats struct {
	Peers  int
	Logins uint64 // the connections that clients have opened
}

// beServer runs a nats-server with its default timeouts.
func beServer(cfg serverConfig) (func(struct{}) (serverStats, error), error) {
	o := &server.Options{Host: "127.0.0.1", Port: cfg.Port, NoSigs: true, NoLog: true, Routes: server.RoutesFromStr(cfg.Routes)}
	o.Cluster = server.ClusterOpts{Name: "twoservers", Host: "127.0.0.1", Port: cfg.ClusterPort}
	if cfg.CertFile != "" {
		cert, err := tls.LoadX509KeyPair(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			return nil, err
		}
		o.TLSConfig = &tls.Config{Certificates: []tls.Certificate{cert}}
	}
	s, err := server.NewServer(o)
	if err != nil {
		return nil, err
	}
	s.Start()
	if !s.ReadyForConnections(testenv.Patience) {
		return nil, errors.New("nats-server does not start")
	}
	return func(struct{}) (serverStats, error) {
		v, err := s.Varz(nil)
		if err != nil {
			return serverStats{}, err
		}
		return serverStats{Peers: v.Remotes, Logins: v.TotalConnections}, nil
	}, nil
}

// serverProcess is a nats-server in a process of its own.
type serverProcess struct {
	*process[struct{}, serverStats]
	url string
}

func (s serverProcess) stats() serverStats { return s.call(struct{}{}) }

// startServerProcesses starts a cluster of three. Without TLS, the names of the files are empty.
func startServerProcesses(t testing.TB, certFile, keyFile string) (servers [3]serverProcess) {
	t.Helper()
	var clusterPorts [3]int
	for i := range clusterPorts {
		clusterPorts[i] = testenv.Port(t)
	}
	for i := range servers {
		cfg := serverConfig{Port: testenv.Port(t), ClusterPort: clusterPorts[i], CertFile: certFile, KeyFile: keyFile}
		cfg.Routes = fmt.Sprintf("nats-route://127.0.0.1:%d", clusterPorts[0])
		servers[i] = serverProcess{startProcess[struct{}, serverStats](t, "server", cfg), fmt.Sprintf("nats://127.0.0.1:%d", cfg.Port)}
	}
	for _, s := range servers {
		testenv.Eventually(t, "the routes", func() bool { return s.stats().Peers == len(servers)-1 })
	}
	return servers
}
