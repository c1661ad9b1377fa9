package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"sync/atomic"
	"time"

	"ursula/control/admin"
	"ursula/control/agent/datadir"
	"ursula/control/rollout"
	"ursula/core/base/backoff"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// Disk is the node's data directory. The process may use it at the same time, except during
// Claim and Bootstrap.
type Disk interface {
	Describe() (Directory, error)
	// Claim gives an empty directory its id. It changes nothing about another one.
	Claim() error
	// Bootstrap makes the directory the only member of the new cluster in identity.json,
	// which the next process begins.
	Bootstrap(Identity, Wanted) error
	// Secret is the cluster's admin secret, "" while it is not known.
	Secret() string
}

// Files are the program and the settings of the process.
type Files interface {
	// Fetch gets a program that is not in use yet, and makes sure that this machine can run
	// it. It does nothing if the program is there.
	Fetch(ctx context.Context, p Program) error
	// Install puts a fetched program, "" for the one that is there, and settings in place.
	Install(sha256 string, s Settings) error
	// Renew replaces the agent itself once another program is in place. It returns if that
	// is not so.
	Renew() error
}

// Certificates are the TLS files of the connections between nodes.
type Certificates interface {
	// Refresh renews the files that are due, by the CA in a secret that all nodes share.
	Refresh(ctx context.Context, secret string) error
	// RefreshEdges renews the certificate of edges in a secret if it is due, by the same CA.
	RefreshEdges(ctx context.Context, secret, edges string) error
	// Complete reports whether all files are there.
	Complete() bool
	// Settings name the files.
	Settings() Settings
}

// Service starts the process. Both methods return without waiting until it serves.
type Service interface {
	Start(ctx context.Context) error // does nothing if it runs
	Restart(ctx context.Context) error
}

// Options are what an Agent works with. All but Own are required.
type Options struct {
	Node    string
	Own     Settings // of this machine, which go before those of the cluster
	Bucket  objstore.Conditional
	Wanted  string // key of cluster.json
	Admin   string // URL of the node's admin port
	Disk    Disk
	Files   Files
	Service Service
	Stop    func(context.Context) error // stops the service, and returns when the process has exited
	Data    datadir.Dir                 // the directory of Disk
	Cold    ColdStore
	Certificates
	FS         vfs.FS
	State      string        // directory for what the agent remembers
	Interval   time.Duration // between two looks while nothing is to do
	Busy       time.Duration // and otherwise
	AlarmAfter time.Duration // after which what is waited for raises an alarm
	Log        *slog.Logger
}

// Agent keeps one node in its cluster.
type Agent struct {
	Options
	objects objects
	state   state
	lease   observedLease // the lease as it was seen last
	alarm   atomic.Bool

	halted       string    // the recovery attempt that the process was stopped for
	fetchFailed  time.Time // when the program could not be fetched last
	renewed      time.Time // when the certificates were looked at last
	edges        string    // the secret with the certificate of edges that was looked at last
	edgesRenewed time.Time // when it was
	decision     string    // by the last look
	since        time.Time // that it decides the same
	progress     string    // of a rollout, as it was logged last
}

// New returns an agent that has done nothing yet.
func New(o Options) (*Agent, error) {
	a := &Agent{Options: o, objects: objects{o.Bucket}}
	return a, a.load()
}

// Alarm reports whether a person is needed. It may be called concurrently with Run.
func (a *Agent) Alarm() bool { return a.alarm.Load() }

// Run works until ctx ends.
func (a *Agent) Run(ctx context.Context) error {
	for {
		pause := a.Busy
		if step, err := a.step(ctx); err == nil && step.Do == Idle {
			pause = a.Interval
		}
		if backoff.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// step looks, decides and acts once.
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
	if err != nil {
		a.logDecision(Step{Do: Wait, Why: err.Error()})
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

// startIfDown starts a member whose process is down, although the bucket cannot be read.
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

// logDecision logs each new decision once, and raises the alarm about one that does not pass.
func (a *Agent) logDecision(s Step) {
	now := time.Now()
	said := string(s.Do) + s.Peer + s.Why
	changed := said != a.decision
	if changed {
		a.decision, a.since = said, now
		a.Log.Info("agent: "+s.Why, "step", s.Do, "peer", s.Peer)
	}
	alarm := s.Alarm || s.Do != Idle && now.Sub(a.since) > a.AlarmAfter
	if raised := a.alarm.Swap(alarm); alarm && (!raised || changed) {
		a.Log.Error("alarm: "+s.Why, "step", s.Do, "since", a.since)
	}
}

// client reaches the node's own admin port.
func (a *Agent) client() (*admin.Client, error) {
	return admin.NewClient(a.Disk.Secret(), a.Admin)
}

// isConflict reports whether another agent was faster.
func isConflict(err error) bool { return errors.Is(err, objstore.ErrConflict) }

// Files in the agent's directory.
const (
	stateFile = "state.json"
	planFile  = "rollout.json"
)

// state is what the agent remembers of what it has done to this machine. Without it the
// process is started anew.
type state struct {
	Fetched   string  `json:"fetched"`
	Installed Release `json:"installed"`
	Running   Release `json:"running"`
}

func (a *Agent) load() error {
	if err := a.FS.MkdirAll(a.State); err != nil {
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

// updateState changes the state, durably.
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

// plan returns the plan that is under way for this node.
func (a *Agent) plan() (p rollout.Plan, unfinished bool, err error) {
	p, err = rollout.Read(a.FS, path.Join(a.State, planFile))
	if errors.Is(err, fs.ErrNotExist) {
		return p, false, nil
	}
	return p, err == nil && p.Next() >= 0, err
}

// observedLease is the lease as this agent saw it. Its age is measured by the agent's own clock.
type observedLease struct {
	version objstore.Version
	since   time.Time
}
