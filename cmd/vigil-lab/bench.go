package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/bench"
	"vigil/cmd/vigil-lab/internal/bench/client"
	"vigil/cmd/vigil-lab/internal/bench/herd"
	"vigil/internal/cli"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

const benchHelp = `Compare Vigil's broker with nats-server: CPU time, rate, latency and memory. The two take
turns, and each starts again for every round. A load generator checks every byte that they
deliver. A relay, which only reads and writes, shows the lowest possible cost.

The scenarios named client-... measure client libraries instead: Vigil's and nats.go. Each
runs in its own process, with Vigil's broker unless the scenario names nats-server. In these
results, "broker" is the name of the library, and CPU time and memory are those of its process.

On a busy machine, the most reliable result is the broker's CPU time for each delivered
message. The rate depends on the other programs.

%s
With --json, standard output has one object a line for each scenario and broker. Its numbers
are the medians of the rounds; null means "does not apply".

  scenario, broker, rounds
  counts          what the scenario counts: deliveries, requests, pings, connections ...
                  The next two keys are about these
  msgs_per_s      number per second
  cpu_us_per_msg  the broker's CPU time for each, in microseconds
  p50_us, p99_us  latency: median and 99th percentile, in microseconds
  rss_kib         the broker's largest resident memory
  size            number of connections or subscriptions, if the scenario measures memory
  kib_per_conn    the broker's memory for each of them
  allocs_per_msg  for clients: memory allocations for each message
  *_span          minimum and maximum of the rounds
  noisy           whether the rounds differ by more than 30 %%
  error           why there is no result

If the broker is killed while thousands of clients are connected, herd has these keys:

  clients, back   number of clients, and of those that reconnected
  half_s, p99_s, all_s   time until half, 99 %% and all of them had reconnected
  orderly_s       for comparison: time to connect them all, 100 at a time

Then come objects that compare two results of a scenario: ratio_of, such as Vigil, with
ratio_to, such as nats-server. The keys are ratio_cpu, ratio_throughput, ratio_p50,
ratio_p99 and ratio_memory. More than 1 means that ratio_of is better.

Exit status: 0 if everything was measured, 1 if not, 2 for a wrong command line, 130 if
interrupted.`

// benchFlags are the flags of vigil-lab bench.
type benchFlags struct {
	json, quick bool
	profile     string // directory
	compare     string // path of another vigil-lab
	scenarios   []string
	rounds      int // 0 is the default

	connections, subscriptions int    // 0 is the default
	store                      string // directory for the brokers' streams; "" is the system's directory for temporary files

	disk string // name of the file system on which the streams are; set by toBench
}

// benchCommand returns the command that compares brokers and clients.
func benchCommand() *cobra.Command {
	var f benchFlags
	cmd := f.command()
	cmd.AddCommand(herdCommand())
	return cmd
}

// command returns vigil-lab bench without its hidden command. Its flags set f.
func (f *benchFlags) command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Compare the CPU time, rate, latency and memory of brokers and clients",
		Long:  fmt.Sprintf(benchHelp, scenarioHelp()),
		Args:  cobra.NoArgs,
		RunE:  f.run,
	}
	registerJSON(cmd, &f.json)
	cmd.Flags().BoolVar(&f.quick, "quick", false, "the most important scenarios with short rounds, in less than 50 s")
	cmd.Flags().StringSliceVar(&f.scenarios, "scenario", nil, "measure only these, separated by commas")
	cmd.Flags().IntVar(&f.rounds, "rounds", 0, "rounds for each scenario and broker (default 5, with --quick 3)")
	cmd.Flags().IntVar(&f.connections, "connections", 0, "maximum number of idle connections (default 15000, with --quick 2000)")
	cmd.Flags().IntVar(&f.subscriptions, "subscriptions", 0, "number of subscriptions in the scenario 'subscriptions' (default 1000000)")
	cmd.Flags().StringVar(&f.store, "store_dir", "", "directory for the brokers' streams (default: the system's directory for temporary files)")
	cmd.Flags().StringVar(&f.profile, "profile", "", "write a CPU profile of Vigil's broker, or client, for each scenario into this directory")
	cmd.Flags().StringVar(&f.compare, "compare", "", "path of vigil-lab from another commit: its broker is measured too, as '"+otherVigil+"'")
	return cmd
}

// scenarioHelp lists the scenarios.
func scenarioHelp() string {
	var b strings.Builder
	b.WriteString("Scenarios:\n\n")
	for _, s := range bench.Scenarios() {
		writeDefinition(&b, 21, s.Name, s.About)
	}
	return b.String()
}

// Limits of a run.
const (
	maxRounds        = 100
	maxConnections   = 60_000      // a client address has 65,535 ports
	maxSubscriptions = 100_000_000 // they fit into the memory of a large machine
)

// toBench returns the benchmark for the flags, or an error.
func (f *benchFlags) toBench(cmd *cobra.Command) (bench.Bench, error) {
	if cmd.Flags().Changed("rounds") && (f.rounds < 1 || f.rounds > maxRounds) {
		return bench.Bench{}, cli.Usagef("rounds %d: want 1 to %d", f.rounds, maxRounds)
	}
	if cmd.Flags().Changed("connections") && (f.connections < 1 || f.connections > maxConnections) {
		return bench.Bench{}, cli.Usagef("connections %d: want 1 to %d", f.connections, maxConnections)
	}
	if cmd.Flags().Changed("subscriptions") && (f.subscriptions < 1 || f.subscriptions > maxSubscriptions) {
		return bench.Bench{}, cli.Usagef("subscriptions %d: want 1 to %d", f.subscriptions, maxSubscriptions)
	}
	if f.quick && f.rounds > 0 {
		return bench.Bench{}, cli.Usagef("--quick has its own number of rounds: leave out --quick or --rounds")
	}
	if cmd.Flags().Changed("scenario") && len(f.scenarios) == 0 {
		f.scenarios = []string{""} // for --scenario "": Choose rejects this name, but an empty list would run all scenarios
	}
	scenarios, err := bench.Choose(f.scenarios, f.quick)
	if err != nil {
		return bench.Bench{}, &cli.UsageError{Err: err}
	}
	candidates := contenders()
	if slices.ContainsFunc(scenarios, bench.Scenario.IsHerd) {
		candidates = append(candidates, herdContenders()...)
	}
	store := ""
	if slices.ContainsFunc(scenarios, bench.Scenario.Stores) {
		candidates = append(candidates, streamContenders()...)
		store = cmp.Or(f.store, os.TempDir())
		if f.disk, err = bench.DiskFileSystem(store); err != nil {
			return bench.Bench{}, &cli.UsageError{Err: fmt.Errorf("store_dir: %w", err)}
		}
	}
	if f.compare != "" {
		path, err := exec.LookPath(f.compare)
		if err != nil {
			return bench.Bench{}, cli.Usagef("compare: %w", err)
		}
		candidates = withOtherVigil(candidates, path)
	}
	return bench.Bench{
		Contenders: candidates, Scenarios: scenarios, Rounds: f.rounds, Quick: f.quick,
		Connections: f.connections, Subscriptions: f.subscriptions, ProfileDir: f.profile, StoreDir: store,
	}, nil
}

func (f *benchFlags) run(cmd *cobra.Command, _ []string) error {
	b, err := f.toBench(cmd)
	if err != nil {
		return err
	}
	if f.profile != "" {
		if err := os.MkdirAll(f.profile, 0o755); err != nil {
			return fmt.Errorf("profiles: %w", err)
		}
	}
	out, _ := textOutput(f.json)
	fmt.Fprintf(out, "Measuring %d scenarios; about %v.\n\n", len(b.Scenarios), b.Length().Round(time.Second))
	if f.disk != "" {
		fmt.Fprintf(out, "Streams are kept in %s, on %s.\n\n", b.StoreDir, f.disk)
	}
	var stop func()
	b.OnStep, stop = showSteps(os.Stderr, cli.Terminal(os.Stderr))
	results, err := b.Run(cmd.Context())
	stop()
	if err != nil {
		return err
	}
	return f.show(out, b, results)
}

// show writes the results as JSON or as a table.
func (f *benchFlags) show(out io.Writer, b bench.Bench, results []bench.Result) error {
	ratios := ratios(results)
	if f.json {
		if err := bench.WriteJSON(os.Stdout, results, ratios); err != nil {
			return err
		}
	}
	bench.WriteTable(out, results, ratios)
	bench.WriteNotes(out, b, results, ratios)
	return bench.Failure(results)
}

// contenders returns the brokers and clients for most scenarios. The scenarios with thousands of clients use
// herdContenders, and those with streams use streamContenders.
func contenders() []bench.Contender {
	return []bench.Contender{
		// Brokers.
		{Name: lab.Vigil, Command: brokerProcess(lab.Vigil)},
		{Name: lab.NATSServer, Command: brokerProcess(lab.NATSServer)},
		{Name: "relay", Kind: bench.Bytes, Command: func(bench.Options) fault.Command {
			return fault.Command{Args: []string{bench.RelayCommand, anyPort}}
		}},
		// Client libraries. Reuse and resend are options of Vigil's clients.
		{Name: client.Vigil, Kind: bench.Client, Command: clientProcess(client.Vigil)},
		{Name: client.VigilReuse, Kind: bench.Client, Roles: []string{bench.RoleLoop, bench.RoleHandler}, Command: clientProcess(client.VigilReuse)},
		{Name: client.VigilResend, Kind: bench.Client, Roles: []string{bench.RolePublish}, Identifies: true, Command: clientProcess(client.VigilResend)},
		{Name: client.NATSGo, Kind: bench.Client, Command: clientProcess(client.NATSGo)},
		{Name: client.NATSWithIDs, Kind: bench.Client, Roles: []string{bench.RoleStore}, Command: clientProcess(client.NATSWithIDs)},
		{Name: client.NATSGuarded, Kind: bench.Client, Command: clientProcess(client.NATSGuarded)},
	}
}

// otherVigil is the name of the broker of --compare.
const otherVigil = "other vigil"

// withOtherVigil adds the broker of another vigil-lab program after each of Vigil's brokers.
func withOtherVigil(contenders []bench.Contender, program string) (all []bench.Contender) {
	for _, c := range contenders {
		if all = append(all, c); c.Name == lab.Vigil && (c.Kind == bench.NATS || c.Kind == bench.Streams) {
			all = append(all, bench.Contender{Name: otherVigil, Kind: c.Kind, Command: func(o bench.Options) fault.Command {
				command := c.Command(o)
				command.Path = program
				return command
			}})
		}
	}
	return all
}

// ratios makes these comparisons:
//
//   - Vigil's broker with nats-server and with that of --compare, and Vigil's clients with nats.go;
//   - nats.go that has Vigil's guard with nats.go that does not;
//   - Vigil's publisher that resends messages with the one that does not.
func ratios(results []bench.Result) []bench.Ratio {
	return slices.Concat(bench.Ratios(results, lab.Vigil, lab.NATSServer), bench.Ratios(results, lab.Vigil, syncedServer),
		bench.Ratios(results, lab.Vigil, otherVigil),
		bench.Ratios(results, lab.Vigil, client.NATSGo), bench.Ratios(results, client.VigilReuse, client.NATSGo),
		bench.Ratios(results, lab.Vigil, client.NATSWithIDs), bench.Ratios(results, client.NATSGuarded, client.NATSGo),
		bench.Ratios(results, client.VigilResend, client.NATSGo), bench.Ratios(results, client.VigilResend, lab.Vigil))
}

// herdContenders returns the contenders for the scenarios in which thousands of clients reconnect after their broker was
// killed: each client library with each broker.
func herdContenders() []bench.Contender {
	var all []bench.Contender
	for _, broker := range []struct {
		name, role string // role: whether clients connect with TLS
		start      func(bench.Options) fault.Command
	}{
		{lab.Vigil, bench.RolePlain, brokerProcess(lab.Vigil)},
		{lab.NATSServer, bench.RolePlain, brokerProcess(lab.NATSServer)},
		{lab.Vigil, bench.RoleSecure, brokerProcess(lab.Vigil, "--"+lab.TLSFlag)},
		{lab.NATSServer, bench.RoleSecure, brokerProcess(lab.NATSServer, "--"+lab.TLSFlag)},
	} {
		for _, library := range []string{herd.Vigil, herd.NATSGo} {
			all = append(all, bench.Contender{
				Name: library + " on " + broker.name, Kind: bench.Herding, Roles: []string{broker.role}, Broker: broker.start,
				Command: func(o bench.Options) fault.Command {
					return fault.Command{Args: []string{"bench", herd.Command, library, strconv.Itoa(o.Clients), o.Broker}}
				},
			})
		}
	}
	return all
}

// syncedServer is the name of a nats-server that calls fsync for each message of a stream before it acknowledges the
// message.
const syncedServer = "nats-server, synced"

// streamContenders returns the brokers for the scenarios with streams.
func streamContenders() []bench.Contender {
	contender := func(name, broker string, flags ...string) bench.Contender {
		return bench.Contender{Name: name, Kind: bench.Streams, Command: func(o bench.Options) fault.Command {
			return brokerProcess(broker, append(flags, "--"+lab.StoreFlag, o.StoreDir)...)(o)
		}}
	}
	return []bench.Contender{contender(lab.Vigil, lab.Vigil), contender(lab.NATSServer, lab.NATSServer), contender(syncedServer, lab.NATSServer, "--"+lab.SyncFlag)}
}

// herdCommand runs thousands of clients in one process, for the benchmark.
func herdCommand() *cobra.Command {
	return hiddenCommand(herd.Command+" CLIENT NUMBER BROKER", "Run thousands of clients of a library; prints a control URL", cobra.ExactArgs(3), func(cmd *cobra.Command, args []string) error {
		n, err := strconv.Atoi(args[1])
		if err != nil || n < 1 {
			return cli.Usagef("number %q: want 1 or more", args[1])
		}
		return herd.Run(args[0], n, args[2], cmd.OutOrStdout())
	})
}

// clientCommand runs a program that uses a client library, for the benchmark.
func clientCommand() *cobra.Command {
	var profile string
	cmd := hiddenCommand(client.Command+" CLIENT ROLE BROKER", "Use a client library under load; prints a control URL", cobra.ExactArgs(3), func(cmd *cobra.Command, args []string) error {
		return withProfile(profile, func() error { return client.Run(args[0], args[1], args[2], cmd.OutOrStdout()) })
	})
	registerProfile(cmd, &profile)
	return cmd
}

// clientProcess returns a function for Contender.Command. It returns the command that runs this program again, as a
// client with the named library.
func clientProcess(name string) func(bench.Options) fault.Command {
	return func(o bench.Options) fault.Command {
		args := []string{client.Command, name, o.Role, o.Broker}
		if o.CPUProfile != "" {
			args = append(args, "--"+cpuProfileFlag, o.CPUProfile)
		}
		return fault.Command{Args: args}
	}
}

// anyPort is any free port.
const anyPort = "127.0.0.1:0"

// brokerProcess returns a function for Contender.Command or Contender.Broker. It returns the command that runs this
// program again, as the named broker.
func brokerProcess(name string, flags ...string) func(bench.Options) fault.Command {
	return func(o bench.Options) fault.Command {
		args := append([]string{lab.ServeCommand, name, cmp.Or(o.Address, anyPort)}, flags...)
		if o.Secure {
			args = append(args, "--"+lab.TLSFlag)
		}
		if o.WebSocket {
			args = append(args, "--"+lab.WSFlag)
		}
		if o.CPUProfile != "" {
			args = append(args, "--"+cpuProfileFlag, o.CPUProfile)
		}
		return fault.Command{Args: args}
	}
}

// relayCommand runs the relay, for the benchmark.
func relayCommand() *cobra.Command {
	return hiddenCommand(bench.RelayCommand+" ADDRESS", "Read and write the same bytes; prints its address", cobra.ExactArgs(1), func(cmd *cobra.Command, args []string) error {
		return bench.ServeRelay(args[0], cmd.OutOrStdout())
	})
}
