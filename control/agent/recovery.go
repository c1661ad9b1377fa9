package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"ursula/control/agent/datadir"
	"ursula/core/base/backoff"
	"ursula/core/base/shellquote"
	"ursula/core/storage/vfs"
)

// Builder creates the data directory that starts the new cluster.
type Builder interface {
	// Check returns an error if it can tell, without changing anything, that Build would fail.
	Check(ctx context.Context, s Settings, r Request, newDir string) error
	// Build creates the new cluster's data directory in newDir, and returns its data directory id.
	// oldDir is this machine's old data directory, or "" if the old data must not be used. All
	// nodes are stopped during the call. The call can be repeated after an error.
	//
	// Build may move the old cluster's objects to another location in the object store. If it does,
	// it calls onRetire with that location before it deletes any of the originals.
	Build(ctx context.Context, s Settings, r Request, oldDir, newDir string, onRetire func(to string) error) (disk string, err error)
	// StoreIdentity returns a non-empty string by which the caller can detect that the object store
	// has a new owner. The string changes when a restore takes the store over, or when a new
	// cluster claims the store.
	StoreIdentity(ctx context.Context, s Settings) (string, error)
}

// Recovery replaces a cluster that no longer works, typically because it has lost its quorum for
// good. An operator runs it with `ursula agent recover`. It creates a new cluster whose first node
// is on this machine, and the agents of the other machines then join their nodes to that cluster.
// DESIGN.md describes the steps.
type Recovery struct {
	Options // the options of this machine's agent
	Builder Builder
	Confirm func(action string) error // called before anything is changed
	Say     func(format string, args ...any)
}

const (
	// commandLock is the lock file, in the agent's directory, that a running Recovery holds.
	commandLock = "recover.lock"
	// agentTimeout limits how long a recovery waits for an agent to stop or start its node. An idle
	// agent reacts only at its next poll, so the recovery adds one polling interval
	// (Options.Interval) to this timeout.
	agentTimeout = 3 * time.Minute
	// gracePolls limits the wait for a node that the operator has declared lost (Request.Without),
	// or whose data directory was copied (Request.Also). Such a node may still be running, so the
	// recovery gives the node's agent a chance to stop it. After gracePolls polling intervals
	// (Options.Busy), the recovery proceeds anyway.
	gracePolls = 6
	// undoTimeout limits the time for undoing a failed recovery. The undo has its own timeout
	// because it must also run when the recovery's context was canceled, for example by Ctrl-C.
	undoTimeout = 30 * time.Second
)

// Run executes a recovery request, and waits until this node serves. It can be called again after a
// crash.
//
// If building the new data directory fails, Run normally undoes the recovery: it puts the old
// directory back and lets the old nodes start again. But if the recovery has already changed the
// object store, Run undoes nothing, because the old nodes could not start on that store.
func (r *Recovery) Run(ctx context.Context, request Request) error {
	if err := r.exclusively(ctx, func() error { return r.replace(ctx, request) }); err != nil {
		return err
	}
	r.Say("waiting for the agent to start node %s", r.Node)
	serves := r.poll(ctx, r.Interval+agentTimeout, func() bool {
		process, status := r.probe(ctx)
		return View{Process: process, Status: status}.quorum()
	})
	if !serves {
		return fmt.Errorf("the recovery is complete, but node %s does not serve yet: see the logs of the agent and the node", r.Node)
	}
	r.Say("node %s serves; the other nodes join by themselves", r.Node)
	return nil
}

// Cancel abandons an interrupted recovery. The without argument lists the nodes that the operator
// declares lost.
//
// A recovery that was started on another machine may still be running there. So it can be canceled
// from here only if that machine's node is declared lost.
func (r *Recovery) Cancel(ctx context.Context, without []string) error {
	return r.exclusively(ctx, func() error {
		j, err := r.Data.Journal()
		if err != nil {
			return err
		}
		_, record, err := r.objects().identity(ctx)
		if err != nil {
			return err
		}
		switch j.Stage {
		case "", datadir.Retiring:
			if record.Pending.ID == "" {
				return errors.New("no recovery is under way")
			}
			if err := (Request{Without: without}).mayTakeOver(r.Node, record.Pending); err != nil {
				return err
			}
			j = datadir.Journal{Attempt: record.Pending.ID}
		case datadir.Built, datadir.Installing:
			if j.Stage == datadir.Installing || record.Identity.Disk == j.Disk {
				return errors.New("the other machines already know of the new cluster: repeat the recovery to finish it")
			}
		}
		if err := r.reversible(ctx, j); err != nil {
			return fmt.Errorf("the recovery cannot be canceled: %w", err)
		}
		if err := r.Confirm("Canceling the recovery; the nodes start again with their old data directories"); err != nil {
			return err
		}
		return r.undo(ctx, j)
	})
}

func (r *Recovery) objects() objects { return objects{r.Bucket} }

// exclusively runs the given function while this machine's agent is paused.
func (r *Recovery) exclusively(ctx context.Context, do func() error) error {
	command, err := r.FS.Lock(path.Join(r.State, commandLock))
	if errors.Is(err, vfs.ErrLocked) {
		return errors.New("another recovery is running on this machine")
	}
	if err != nil {
		return err
	}
	defer command.Close()
	var agent io.Closer
	r.poll(ctx, agentTimeout, func() bool {
		agent, err = r.FS.Lock(path.Join(r.State, lockFile))
		return !errors.Is(err, vfs.ErrLocked)
	})
	if err != nil {
		return fmt.Errorf("pause the agent: %w", err)
	}
	defer agent.Close()
	return do()
}

// replace performs the recovery up to the point at which the new data directory is in place. If an
// interrupted recovery has already built the new directory, replace only does the remaining steps.
// Otherwise it starts from the beginning.
func (r *Recovery) replace(ctx context.Context, request Request) error {
	j, err := r.Data.Journal()
	if err != nil {
		return err
	}
	_, record, err := r.objects().identity(ctx)
	if err != nil {
		return err
	}
	pending := record.Pending
	goesBack := pending.ID == j.Attempt && pending.Retired != "" && request.From == pending.Retired && j.Source != request.Source()
	switch {
	case j.Stage == datadir.Retiring:
		return errors.New("the agent is setting the data directory aside to join a recovered cluster: see its log")
	case j.Stage == datadir.Built && !goesBack, j.Stage == datadir.Installing:
		if j.Source != request.Source() {
			return fmt.Errorf("an interrupted recovery to %s is almost complete: repeat it with the same flags", j.Source)
		}
		r.Say("finishing the interrupted recovery")
		return r.finish(ctx, j)
	case j.Stage != "":
		// Undo the interrupted build locally and start over; the other nodes stay stopped.
		if err := r.Data.Undo(j); err != nil {
			return err
		}
	}
	v, err := r.observe(ctx, request)
	if err != nil {
		return err
	}
	if err := request.check(v); errors.Is(err, errRecovered) {
		r.Say("this machine has already recovered the cluster to %s; nothing was changed", request.Source())
		return nil
	} else if err != nil {
		return err
	}
	if j, err = r.prepare(ctx, v, request); err != nil {
		return err
	}
	if j.Disk, err = r.build(ctx, v, request, j); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
		defer cancel()
		if final := r.reversible(ctx, j); final != nil {
			return errors.Join(err, fmt.Errorf("the nodes stay stopped: %w", final))
		}
		return errors.Join(err, r.undo(ctx, j))
	}
	j.Stage = datadir.Built
	if err := r.Data.Save(j); err != nil {
		return err
	}
	return r.finish(ctx, j)
}

// observe returns a View in which only the fields that Request.check needs are set. It changes
// nothing.
func (r *Recovery) observe(ctx context.Context, request Request) (v View, err error) {
	v = View{Node: r.Node}
	if v.Wanted, err = r.wanted(ctx); err != nil {
		return v, err
	}
	v.Settings = v.Wanted.Settings(r.Node, r.Own)
	if v.Identity, v.Record, err = r.objects().identity(ctx); err != nil {
		return v, err
	}
	if v.Directory, err = r.Disk.Describe(); err != nil && !slices.Contains(request.Without, r.Node) {
		return v, fmt.Errorf("%w; to recover without this directory, add --without %s", err, shellquote.Word(r.Node))
	}
	v.Process, v.Status = r.probe(ctx)
	v.Machines, err = r.machines(ctx, v.Wanted)
	return v, err
}

func (r *Recovery) machines(ctx context.Context, w Wanted) (map[string]Machine, error) {
	all := map[string]Machine{}
	for id := range w.Nodes {
		var m Machine
		if _, err := r.objects().read(ctx, machineKey(id), &m); err != nil {
			return nil, err
		}
		all[id] = m
	}
	return all, nil
}

// prepare checks the request, asks the operator for confirmation, and records the start of the
// recovery in the data directory.
func (r *Recovery) prepare(ctx context.Context, v View, request Request) (j datadir.Journal, err error) {
	if err := r.Builder.Check(ctx, v.Settings, request, r.Data.Scratch()); err != nil {
		return j, err
	}
	j = datadir.Journal{Stage: datadir.Building, Source: request.Source(), Attempt: rand.Text(), Cluster: v.Directory.Cluster}
	if j.Aside, err = r.Data.FreeName(cmp.Or(v.Directory.Disk, "unknown")); err != nil {
		return j, err
	}
	action := fmt.Sprintf("Stopping all nodes and replacing their cluster with a new one\n"+
		"  starts from:  %s\n  first node:   %s\n  object store: %s\n  old data:     kept in %s",
		j.Source, r.Node, cmp.Or(v.Settings["cold"], "none"), r.Data.Aside(j))
	if err := r.Confirm(action + request.copies()); err != nil {
		return j, err
	}
	return j, r.Data.Save(j)
}

// build stops all nodes, sets the old directory aside and creates the new one.
func (r *Recovery) build(ctx context.Context, v View, request Request, j datadir.Journal) (disk string, err error) {
	err = r.objects().updateRecord(ctx, func(record *Record) error {
		if record.Identity != v.Record.Identity {
			return fmt.Errorf("node %s has recovered the cluster in the meantime", record.Identity.Node)
		}
		err := request.mayTakeOver(r.Node, record.Pending)
		record.Pending.ID, record.Pending.Node = j.Attempt, r.Node
		return err
	})
	if err != nil {
		return "", err
	}
	r.Say("stopping the nodes")
	if err := r.awaitHalt(ctx, v, request, j.Attempt); err != nil {
		return "", err
	}
	if err := r.Data.SetAside(j); err != nil {
		return "", err
	}
	own := ""
	if request.newest() && request.hasOwnData(v) {
		own = r.Data.Aside(j)
	}
	retiring, err := r.recordStore(ctx, v.Settings, j)
	if err != nil {
		return "", err
	}
	return r.Builder.Build(ctx, v.Settings, request, own, r.Data.Scratch(), retiring)
}

// awaitHalt stops this node, and then waits until the other nodes that hold data have stopped too.
// Each of those nodes is stopped by its own agent, which confirms this in its report
// (Machine.Halted).
//
// A missing confirmation is an error, unless the operator has declared the node lost or supplied a
// copy of its data directory. For those nodes, awaitHalt waits only briefly (see gracePolls).
func (r *Recovery) awaitHalt(ctx context.Context, v View, request Request, attempt string) error {
	if err := r.Stop(ctx); err != nil {
		return err
	}
	var failed error
	running := func(ids []string) []string {
		var now map[string]Machine
		now, failed = r.machines(ctx, v.Wanted)
		return slices.DeleteFunc(ids, func(id string) bool { return now[id].Halted == attempt })
	}
	awaited, all := request.awaited(v), v.survivors()
	if !r.poll(ctx, r.Interval+agentTimeout, func() bool { awaited = running(awaited); return len(awaited) == 0 }) {
		return errors.Join(ctx.Err(), failed, fmt.Errorf("%s did not stop: see the agents' logs, or add --without %s if that machine is lost",
			nodes(awaited), shellquote.Word(awaited[0])))
	}
	r.poll(ctx, gracePolls*r.Busy, func() bool { all = running(all); return len(all) == 0 })
	return ctx.Err()
}

// undo cancels a recovery. It moves the old contents of the data directory back. It then clears
// Record.Pending in the object store, which tells all agents to start their nodes again.
func (r *Recovery) undo(ctx context.Context, j datadir.Journal) error {
	if j.Stage != "" {
		if err := r.Data.Undo(j); err != nil {
			return fmt.Errorf("put the old data directory back: %w", err)
		}
	}
	err := r.objects().updateRecord(ctx, func(record *Record) error {
		if r.owns(j, record.Pending) {
			record.Pending = Attempt{}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("the nodes may stay stopped until the recovery is repeated, or run with --cancel: %w", err)
	}
	return nil
}

// finish announces the new cluster to the other agents (see publish). It then moves the new
// contents from the scratch directory into the data directory.
func (r *Recovery) finish(ctx context.Context, j datadir.Journal) error {
	if j.Stage == datadir.Built {
		if err := r.publish(ctx, j); err != nil {
			return fmt.Errorf("announce the new cluster: %w", err)
		}
		j.Stage = datadir.Installing
		if err := r.Data.Save(j); err != nil {
			return err
		}
	}
	if err := errors.Join(r.Data.Install(), r.dropPlan()); err != nil {
		return err
	}
	r.Say("the old data directory is kept in %s", r.Data.Aside(j))
	return r.Data.Finish()
}

// publish announces the new cluster to all agents. It writes the new cluster's identity to
// Record.Identity, which takes precedence over identity.json. The same write clears Record.Pending,
// which ends the recovery attempt.
func (r *Recovery) publish(ctx context.Context, j datadir.Journal) error {
	next, o := newIdentity(r.Node, Directory{Disk: j.Disk}), r.objects()
	// Update this machine's report to say that its new data directory holds data. Otherwise a later
	// recovery on another machine could overlook that data (see checkSurvivors).
	version, err := o.read(ctx, machineKey(r.Node), new(Machine))
	if err == nil {
		err = o.write(ctx, machineKey(r.Node), version, Machine{Disk: j.Disk, HasData: true})
	}
	if err != nil {
		return err
	}
	return o.updateRecord(ctx, func(record *Record) error {
		if record.Identity == next {
			return nil
		}
		if record.Pending.ID != j.Attempt {
			return errTakenOver
		}
		var file ClusterIdentity
		version, err := objects{readTwice{o.bucket}}.read(ctx, identityKey, &file)
		if err == nil && version == "" {
			file, err = next, o.write(ctx, identityKey, "", next)
		}
		if err != nil {
			return err
		}
		former := []string{record.Identity.Cluster, file.Cluster, j.Cluster}
		record.Identity, record.Overrides, record.Source, record.Pending = next, file.Cluster, j.Source, Attempt{}
		record.replace(former...)
		return nil
	})
}

// poll calls the given function repeatedly, and reports whether it returned true before the
// timeout.
func (r *Recovery) poll(ctx context.Context, timeout time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for !done() {
		if backoff.Sleep(ctx, r.Busy/5) != nil {
			return false
		}
	}
	return true
}
