package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"ursula/control/admin"
	"ursula/control/agent/datadir"
	"ursula/control/rollout"
	"ursula/core/base/backoff"
	"ursula/core/base/formats"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// Disk is the node's data directory. Claim and Bootstrap must not be called while the node's
// process uses the directory. The other methods may be called at any time.
type Disk interface {
	Describe() (Directory, error)
	// Claim assigns an id to an empty directory. A directory that has an id keeps it.
	Claim() error
	// Bootstrap prepares the data directory for the new cluster that the ClusterIdentity describes,
	// with this node as the only member. That cluster starts when the node's process is next
	// started.
	Bootstrap(ClusterIdentity, Wanted) error
	// Secret is the cluster's admin secret, "" while it is not known.
	Secret() string
}

// Files manages the binary and the settings of the node's process.
type Files interface {
	// Fetch downloads a binary without installing it, and checks that it runs on this machine. It
	// does nothing if the binary is already present.
	Fetch(ctx context.Context, p Program) error
	// Check returns why a node would not start after Install with the same arguments. It changes
	// nothing.
	Check(ctx context.Context, sha256 string, s Settings) error
	// Install installs a fetched binary and the settings. If sha256 is "", the current binary
	// stays.
	Install(sha256 string, s Settings) error
	// HasTLS reports whether the installed settings name a certificate for the cluster port. It
	// returns false if none are installed.
	HasTLS() (bool, error)
	// Renew restarts the agent itself with the installed binary, if the agent is running a
	// different binary. After a successful restart, the call never returns.
	Renew() error
}

// Certificates manages the TLS files for connections between nodes.
type Certificates interface {
	// Refresh renews the node's TLS files if they are due. caSecret names the shared secret that
	// holds the cluster's CA.
	Refresh(ctx context.Context, caSecret string) error
	// RefreshEdges renews the edge servers' certificate (see ca.Edges) if it is due. The
	// certificate is stored in edgeSecret, and signed by the CA in caSecret.
	RefreshEdges(ctx context.Context, caSecret, edgeSecret string) error
	// Complete reports whether all files exist.
	Complete() bool
	// Settings returns the `ursula serve` settings that contain the paths of the TLS files.
	Settings() Settings
}

// Service starts the node's process. Neither method waits until the process serves.
type Service interface {
	Start(ctx context.Context) error // does nothing if the process is running
	Restart(ctx context.Context) error
}

// Options configure an Agent. All fields except Own are required.
type Options struct {
	Node    string
	Own     Settings // this machine's settings, which override the cluster's
	Bucket  objstore.Conditional
	Wanted  string // key of cluster.json in the object store (Bucket)
	Admin   string // URL of the node's admin port
	Disk    Disk
	Files   Files
	Service Service
	// Stop stops the service, and returns when the process has exited.
	Stop func(context.Context) error
	// Data is the directory that Disk describes; a recovery replaces its contents.
	Data datadir.Dir
	Cold ColdStore
	Certificates
	FS         vfs.FS
	State      string        // directory for the agent's own state
	Interval   time.Duration // time between polls while idle
	Busy       time.Duration // time between polls otherwise
	AlarmAfter time.Duration // how long the same step may stay pending before it raises an alarm
	Log        *slog.Logger
}

// Agent manages the node on one machine, so that the node runs as a member of its cluster as
// cluster.json describes.
type Agent struct {
	Options
	objects objects
	state   state
	lease   observedLease // the restart lease (see Lease) as last read
	checked checkedRelease
	alarm   atomic.Bool

	halted       string    // id of the recovery attempt that the process was stopped for
	fetchFailed  time.Time // when fetching the binary last failed
	renewed      time.Time // when the node's certificates were last refreshed
	edges        string    // name of the secret that the edges' certificate was last written to
	edgesRenewed time.Time // when the edges' certificate was last refreshed
	decision     string    // the latest decision
	since        time.Time // when that decision was first made
	progress     string    // the last message of logProgress
}

// New creates an agent and loads its saved state. The agent does nothing until Run is called.
func New(o Options) (*Agent, error) {
	a := &Agent{Options: o, objects: objects{o.Bucket}}
	return a, a.load()
}

// Alarm reports whether an operator needs to intervene. It may be called concurrently with Run.
func (a *Agent) Alarm() bool { return a.alarm.Load() }

// Run runs the agent's loop until ctx is canceled. It may leave a step behind that waits for a
// disk, so the process should exit afterwards.
func (a *Agent) Run(ctx context.Context) error {
	for {
		pause := a.Busy
		if a.watchStep(ctx) {
			pause = a.Interval
		}
		if backoff.Sleep(ctx, pause) != nil || ctx.Err() != nil {
			return nil
		}
	}
}

// stopTimeout is how long a step has to end once the agent is asked to stop. Every step is safe to
// interrupt.
const stopTimeout = 5 * time.Second

// watchStep runs one step, and reports whether there was nothing to do. Nothing interrupts a step
// that waits for a hung disk, so watchStep raises the alarm for it, and abandons it when ctx is
// canceled.
func (a *Agent) watchStep(ctx context.Context) (idle bool) {
	done := make(chan bool, 1)
	go func() {
		step, err := a.step(ctx)
		done <- err == nil && step.Do == Idle
	}()
	for began := time.Now(); ctx.Err() == nil; {
		select {
		case idle := <-done:
			return idle
		case <-time.After(max(a.AlarmAfter, a.Busy)):
			a.alarm.Store(true)
			a.Log.Error("alarm: the agent is stuck; a disk of this machine may hang", "since", began)
		case <-ctx.Done():
		}
	}
	select {
	case <-done:
	case <-time.After(stopTimeout):
		a.Log.Warn("the agent is stuck, and stops without finishing its step")
	}
	return false
}

// step runs one iteration: it observes, decides and acts.
func (a *Agent) step(ctx context.Context) (Step, error) {
	lock, err := a.FS.Lock(path.Join(a.State, lockFile))
	if errors.Is(err, vfs.ErrLocked) {
		a.logDecision(Step{Do: Wait, Why: "ursula agent recover is running on this machine"})
		return Step{Do: Wait}, nil
	}
	if err != nil { // a full or read-only disk must not keep the node down
		a.logProgress("cannot lock the agent's directory, continuing without: %v", err)
	} else {
		defer lock.Close()
	}
	v, err := a.observe(ctx)
	if errors.Is(err, formats.ErrNewer) {
		// The upgraded node has raised the version of its directory, which only its own program
		// reads.
		err = errors.Join(err, a.Files.Renew())
	}
	if err != nil {
		// The details change, such as the id of a request.
		topic, _, _ := strings.Cut(err.Error(), ": ")
		a.logDecision(Step{Do: Wait, Why: err.Error(), Topic: topic})
		return Step{}, errors.Join(err, a.startIfDown(ctx))
	}
	s := Decide(v)
	a.logDecision(s)
	if err := a.act(ctx, v, s); err != nil && ctx.Err() == nil {
		a.logProgress("cannot %s: %v; trying again", s.Do, err)
		return s, err
	}
	return s, nil
}

// startIfDown starts the node's process if it is down and the node already belongs to a cluster. It
// does nothing during a recovery.
//
// The agent calls it in place of Decide when it cannot build its View. That keeps the node running
// while, for example, the object store cannot be read.
func (a *Agent) startIfDown(ctx context.Context) error {
	if j, err := a.journal(); err != nil || j.Stage != "" || a.halted != "" {
		return err
	}
	d, err := a.Disk.Describe()
	if err != nil || d.Cluster == "" || a.state.Installed == (Release{}) {
		return err
	}
	if process, _ := a.probe(ctx); process != Down {
		return nil
	}
	return a.Service.Start(ctx)
}

// logDecision logs the step that the agent has decided on, unless it is the same as last time. It
// also raises the alarm for the operator if s.Alarm is set, or if the same step has been pending
// for longer than AlarmAfter.
func (a *Agent) logDecision(s Step) {
	now := time.Now()
	decision := string(s.Do) + s.Peer + cmp.Or(s.Topic, s.Why)
	changed := decision != a.decision
	if changed {
		a.decision, a.since = decision, now
		a.Log.Info("agent: "+s.Why, "step", s.Do, "peer", s.Peer)
	}
	alarm := s.Alarm || s.Do != Idle && now.Sub(a.since) > a.AlarmAfter
	if raised := a.alarm.Swap(alarm); alarm && (!raised || changed) {
		a.Log.Error("alarm: "+s.Why, "step", s.Do, "since", a.since)
	}
}

// client returns a client for the admin port of this node.
func (a *Agent) client() (*admin.Client, error) {
	return admin.NewClient(a.Disk.Secret(), a.Admin)
}

// isConflict reports whether a conditional write lost a race with another agent.
func isConflict(err error) bool { return errors.Is(err, objstore.ErrConflict) }

// Files in the agent's directory.
const (
	stateFile = "state.json"
	planFile  = "rollout.json"
)

// state records the binary that the agent has downloaded, the Release (binary and settings) that it
// has installed, and the Release with which it has started the node. If the file with this state is
// lost, the agent installs the binary and settings again, and restarts the node's process.
type state struct {
	Fetched   string  `json:"fetched"`
	Installed Release `json:"installed"`
	Running   Release `json:"running"`
}

func (a *Agent) load() error {
	if err := vfs.MakeDir(a.FS, a.State); err != nil {
		return fmt.Errorf("agent: %w", err)
	}
	text, err := vfs.ReadFile(a.FS, path.Join(a.State, stateFile), maxObject)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, &a.state)
	}
	if err != nil {
		return fmt.Errorf("agent: %s: %w", stateFile, err)
	}
	return nil
}

// updateState applies a change to the state and saves it durably.
func (a *Agent) updateState(change func(*state)) error {
	next := a.state
	change(&next)
	if next == a.state {
		return nil
	}
	text, err := json.MarshalIndent(next, "", "  ")
	if err == nil {
		err = vfs.ReplaceFile(a.FS, path.Join(a.State, stateFile), append(text, '\n'))
	}
	if err == nil {
		a.state = next
	}
	return err
}

// plan reads this node's rollout plan, and reports whether it has steps left.
func (a *Agent) plan() (p rollout.Plan, unfinished bool, err error) {
	p, err = rollout.Read(a.FS, path.Join(a.State, planFile))
	if errors.Is(err, fs.ErrNotExist) {
		return p, false, nil
	}
	return p, err == nil && p.Next() >= 0, err
}

// observedLease is a version of the restart lease, and the time at which this agent first saw that
// version. The agent measures the lease's age from that time, so the age does not depend on other
// machines' clocks.
type observedLease struct {
	version objstore.Version
	since   time.Time
}
