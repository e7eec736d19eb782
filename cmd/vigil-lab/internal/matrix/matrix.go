// Package matrix tries many clients with many faults. In some faults the broker is dead, and the client should detect that
// soon. In others the broker only seems to be dead, and the client should keep the connection.
//
// A trial is one fault at one broker in one activity, with all clients at the same time. It has a [lab.Stage] with the
// broker and the clients, and a faultKind with the functions that cause and repair the fault. A dispatcher runs several
// trials at the same time, as long as they do not disturb each other. [lab.Trace.Measure] computes a [Cell] from the
// events of each client. The user's own programs report no events. Instead, the lab reads the kernel's table of
// connections on the host of such a program.
package matrix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// Matrix tries every client with every fault at every broker. The zero value of a field is its default.
type Matrix struct {
	// Faults, Contenders, Brokers and Activities are names; nil means all. A contender may also be a
	// name from [lab.NATSName].
	//
	// If Brokers is nil, brokers that require a login and TLS are tried only with the fault power-off. If
	// Activities is nil, most faults are tried only with the activity Receiving. A cluster is tried with faults of
	// a client or its link only if neither Brokers nor Faults is nil.
	Faults, Contenders, Brokers []string
	Activities                  []Activity
	// NATSJS is the directory from natsjs.Install. Call Install before the process is isolated, because it needs the
	// network. "" means that nats.js is not installed. Then it is an error if Contenders has a client that uses nats.js.
	NATSJS string
	// Absent has the clients that cannot run here, with the reason. The report lists them as skipped.
	Absent []string
	// Programs are command lines of the user's programs, for a shell, with URLPlaceholder for the
	// broker's URL.
	Programs []string
	// Repeat is the number of runs. 0 means 1.
	Repeat int
	// Quick runs only a few clients that receive, and short faults. With Full, a fault lasts until each client
	// has detected it or has exceeded its computed detection time.
	Quick, Full bool
	// Watch is the length of faults in which the broker is not dead. Meanwhile false alarms are counted. 0 means 20 s, 5 s if
	// Quick, 60 s if Full.
	Watch time.Duration
	// Outage is the maximum length of faults in which the broker is dead. 0 means 21 s, 5 s if Quick.
	Outage time.Duration
	// OnProgress is called with the progress, never concurrently.
	OnProgress func(Progress)

	extra []lab.Contender // more clients, for tests
}

// Progress describes how much of a run is done.
type Progress struct {
	// Done is the number of trials that have ended, and All the number of all trials.
	Done, All int
	// Left is the estimated time until the end.
	Left time.Duration
	// What is the name of the last trial that ended.
	What string
}

// Findings are the results of a run.
type Findings struct {
	Cells []Cell
	// Skipped has the trials that this machine cannot run, or was too busy for. Failed has the trials with an
	// error. Both include the reason.
	Skipped, Failed []string
	// LeftOut has the chosen faults and clients that were not tried at some brokers or in some activities, with the reason.
	LeftOut []string
	// Trials is the number of planned trials. Unfinished of them were stopped or not started, because the run was interrupted.
	Trials, Unfinished int
}

// Interruption returns a warning for the readers of a report, or "" if the run was not interrupted.
func (f Findings) Interruption() string {
	if f.Unfinished == 0 {
		return ""
	}
	return fmt.Sprintf("This run was interrupted: %d of %d trials did not finish, and have no results.", f.Unfinished, f.Trials)
}

// matrixInterval is the time between two messages of the matrix's feeds.
const matrixInterval = 50 * time.Millisecond

// Limits for trials that run at the same time.
const (
	// maxClients limits the number of client processes.
	maxClients = 110
	// maxNodeClients limits the clients that run in Node. Each needs much CPU time to start: if many start together, some
	// exceed their timeout, and the other trials are disturbed.
	maxNodeClients = 18
	// maxHeavyFull limits the heavy trials of a full matrix, each of which takes a quarter of an hour.
	maxHeavyFull = 4
	// cpusPerHeavy is the number of CPUs that a heavy trial needs. Its clients publish during the whole fault.
	cpusPerHeavy = 2
)

// maxHeavyTrials returns how many heavy trials may run at the same time: those that keep the machine busy.
func (m Matrix) maxHeavyTrials() int {
	if !m.Full {
		return 1
	}
	fitting := runtime.GOMAXPROCS(0) / cpusPerHeavy
	return min(max(fitting, 1), maxHeavyFull)
}

// quickContenders are the clients of a quick matrix.
var quickContenders = []string{"vigil", lab.RedundantName, "vigil-1s", "nats.go", "nats.go-1s", "nats.go-guarded", "keepalive-1/1/3"}

func (m Matrix) withDefaults() Matrix {
	m.Repeat = max(m.Repeat, 1)
	switch {
	case m.Quick:
		m.Watch, m.Outage = cmp.Or(m.Watch, 5*time.Second), cmp.Or(m.Outage, 5*time.Second)
	case m.Full:
		m.Watch, m.Outage = cmp.Or(m.Watch, time.Minute), cmp.Or(m.Outage, 21*time.Second)
	default:
		m.Watch, m.Outage = cmp.Or(m.Watch, 20*time.Second), cmp.Or(m.Outage, 21*time.Second)
	}
	if m.Contenders == nil {
		for _, c := range lab.ForMatrix() {
			if c.NATSJS == nil || m.NATSJS != "" {
				m.Contenders = append(m.Contenders, c.Name)
			}
		}
		if m.Quick {
			m.Contenders = quickContenders
		}
	}
	if m.Activities == nil && m.Quick {
		m.Activities = []Activity{Receiving}
	}
	if m.OnProgress == nil {
		m.OnProgress = func(Progress) {}
	}
	return m
}

// A trial runs for at least timeBefore before the fault, and for timeAfter after the fault. timeAfter is long enough for
// nats.go, which reconnects 2 s after the detection.
const (
	timeBefore = time.Second
	timeAfter  = 4 * time.Second
)

// Brokers lists the brokers of the matrix.
func Brokers() []string {
	return append(lab.Brokers(), lab.NATSCluster, lab.VigilSecured, lab.NATSServerSecured)
}

// plan returns the trials and the lines for Findings.LeftOut, or an error for an unknown name.
func (m Matrix) plan() (trials []*trial, omittedLines []string, err error) {
	faults, err := choose("fault", m.Faults, FaultNames())
	if err != nil {
		return nil, nil, err
	}
	brokers, err := choose("broker", m.Brokers, Brokers())
	if err != nil {
		return nil, nil, err
	}
	var names []string
	for _, a := range m.Activities {
		names = append(names, string(a))
	}
	if _, err := choose("activity", names, []string{string(IdleActivity), string(Receiving), string(Publishing)}); err != nil {
		return nil, nil, err
	}
	// Find the clients.
	var all []lab.Contender
	for _, name := range m.Contenders {
		c, err := lab.ContenderNamed(name)
		if err != nil {
			return nil, nil, err
		}
		if c.NATSJS != nil && m.NATSJS == "" {
			return nil, nil, fmt.Errorf("lab: contender %q: %w", name, ErrNoNATSJS)
		}
		if c.NATSJS != nil {
			c.Start = startNATSJS
		}
		all = append(all, c)
	}
	for k, command := range m.Programs {
		all = append(all, programContender(k, command))
	}
	all = append(all, m.extra...)
	if len(all) == 0 || len(all) > maxClients {
		return nil, nil, fmt.Errorf("lab: matrix: %d contenders: want 1 to %d", len(all), maxClients)
	}
	// Make a trial for each repeat, fault, broker and activity, or record why it is left out.
	var omitted leftOut
	for run := range m.Repeat {
		for _, k := range faultKinds() {
			if !slices.Contains(faults, k.name) {
				continue
			}
			for _, broker := range brokers {
				for _, a := range m.activitiesOf(k) {
					if reason := cmp.Or(m.whyNotIn(k, a), m.whyNotAt(broker, k, a)); reason != "" {
						omitted.add(k.name, reason)
						continue
					}
					t := &trial{matrix: m, kind: k, activity: a, run: run + 1}
					t.Stage = lab.Stage{
						Broker: broker, Clients: clientsOf(broker, all, &omitted), Interval: matrixInterval, Size: k.feedSize,
						PublishEvery: t.publishEvery(), LameDuck: k.lameDuck, Routed: k.routed, Relayed: k.relayed,
					}
					if len(t.Clients) > 0 {
						trials = append(trials, t)
					}
				}
			}
		}
	}
	if len(trials) == 0 {
		return nil, nil, errors.New("lab: matrix: no broker, client and activity that you chose suit each other; left out: " + strings.Join(omitted.lines(), "; "))
	}
	return trials, omitted.lines(), nil
}

// clientsOf returns the clients that work with a broker, and adds the others to omitted.
func clientsOf(broker string, all []lab.Contender, omitted *leftOut) (clients []lab.Contender) {
	for _, c := range all {
		if reason := whyNotWith(c, broker); reason != "" {
			omitted.add(c.Name, reason)
			continue
		}
		clients = append(clients, c)
	}
	return clients
}

// activitiesOf returns the chosen activities. If a fault makes sense in only one activity, that one is included, even if
// the user has chosen others. A quick matrix includes it only if the trial does not keep the machine busy.
func (m Matrix) activitiesOf(k faultKind) []Activity {
	return slices.DeleteFunc(Activities(), func(a Activity) bool {
		isChosen := m.Activities == nil || slices.Contains(m.Activities, a)
		triedAnyway := a == k.onlyActivity && (!m.Quick || k.lowRate)
		return !isChosen && !triedAnyway
	})
}

// choose returns want, or all known names if want is nil. It returns an error for an unknown name.
func choose(what string, want, known []string) ([]string, error) {
	for _, name := range want {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("lab: unknown %s %q: want one of %s", what, name, strings.Join(known, ", "))
		}
	}
	if want == nil {
		return known, nil
	}
	return want, nil
}

// kindNamed returns the fault of that name, or the zero faultKind.
func kindNamed(name string) faultKind {
	for _, k := range faultKinds() {
		if k.name == name {
			return k
		}
	}
	return faultKind{}
}

// Check returns an error if the matrix has unknown names, or settings that do not suit each other.
func (m Matrix) Check() error {
	_, _, err := m.withDefaults().plan()
	return err
}

// Length returns the estimated length of a run, or 0 if Check returns an error.
func (m Matrix) Length() time.Duration {
	trials, _, err := m.withDefaults().plan()
	if err != nil {
		return 0
	}
	return m.lengthOf(trials)
}

// lengthOf estimates how long the trials take together. The longest trial, the limit for heavy trials, or a limit for
// clients determines the length.
func (m Matrix) lengthOf(trials []*trial) time.Duration {
	var allClients, nodeClients, heavy, longest time.Duration
	for _, t := range trials {
		allClients += t.length() * time.Duration(len(t.Clients))
		nodeClients += t.length() * time.Duration(t.nodeClients())
		longest = max(longest, t.length())
		if t.isHeavy() {
			heavy += t.length()
		}
	}
	return max(longest, heavy/time.Duration(m.maxHeavyTrials()), allClients/maxClients, nodeClients/maxNodeClients)
}

// Run runs the matrix. The process must be isolated (fault.RunIsolated). If ctx ends or a trial fails, the
// findings are incomplete.
func (m Matrix) Run(ctx context.Context) (found Findings, err error) {
	m = m.withDefaults()
	trials, omitted, err := m.plan()
	if err != nil {
		return found, err
	}
	if err := fault.IsolationError(); err != nil {
		return found, fmt.Errorf("lab: matrix: dropping packets needs network namespaces: %w", err)
	}
	dir, err := lab.NewScratch()
	if err != nil {
		return found, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// Write the certificates for the brokers that require a login and TLS.
	if _, err := lab.NewSecurity(dir); err != nil {
		return found, err
	}
	if m.NATSJS != "" {
		if err := m.placeNATSJS(dir); err != nil {
			return found, err
		}
	}
	hosts := &lab.Hosts{Mode: fault.PacketsDropped}
	for _, t := range trials {
		t.Hosts, t.Dir = hosts, dir
	}
	d := newDispatcher(m, trials)
	d.found.Skipped, d.found.LeftOut = slices.Clone(m.Absent), omitted
	d.run(ctx, m.OnProgress)
	if d.fatalErr != nil {
		return Findings{}, fmt.Errorf("lab: matrix: %w", d.fatalErr)
	}
	d.found.sort()
	id := uuid.NewString()
	for k := range d.found.Cells {
		d.found.Cells[k].RunID = id
	}
	return d.found, context.Cause(ctx)
}

// sort sorts the cells for the report.
func (f *Findings) sort() {
	faults, brokers := FaultNames(), Brokers()
	slices.SortStableFunc(f.Cells, func(a, b Cell) int {
		return cmp.Or(
			slices.Index(brokers, a.Broker)-slices.Index(brokers, b.Broker),
			slices.Index(Activities(), a.Activity)-slices.Index(Activities(), b.Activity),
			slices.Index(faults, a.Fault)-slices.Index(faults, b.Fault),
			a.Run-b.Run,
		)
	})
}

// Verdict returns nil if every trial worked, and Vigil's subscriber kept its promises in all of them: with its
// defaults, and with subscriber.Redundant.
func (f Findings) Verdict() error {
	checked, broken := f.promises()
	switch {
	case len(broken) > 0:
		return fmt.Errorf("lab: vigil's promise was broken %d times in %d cells: %s", len(broken), checked, strings.Join(broken, "; "))
	case len(f.Failed) > 0:
		return fmt.Errorf("lab: %d trials failed: %s", len(f.Failed), strings.Join(f.Failed, "; "))
	}
	return nil
}

// isChecked reports whether the matrix checks Vigil's promises for the named client.
func isChecked(contender string) bool { return contender == "vigil" || contender == lab.RedundantName }

// promises returns the number of cells in which Vigil's promises were checked, and describes each broken promise.
func (f Findings) promises() (checked int, broken []string) {
	for _, c := range f.Cells {
		if isChecked(c.Contender) {
			checked++
		}
		if c.Broken != "" {
			broken = append(broken, fmt.Sprintf("%s on %s, %s: %s (%s)", c.Fault, c.Broker, c.Activity, c.Broken, c.Contender))
		}
	}
	return checked, broken
}
