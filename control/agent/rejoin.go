package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"ursula/control/agent/datadir"
	"ursula/core/base/shellquote"
)

// An operator starts a recovery on one machine (see the type Recovery). The code below is what the
// agents do in response: each stops its node, and afterwards moves the old cluster's data into a
// subdirectory.

// lockFile is the lock file in the agent's directory. The agent holds it during each step, and a
// Recovery holds it to pause the agent.
const lockFile = "LOCK"

// ColdStore is the object store that cluster.json names for cold objects.
type ColdStore interface {
	// Use reports what a former cluster has left in the store. It returns StoreUnused if the nodes
	// have no shared store.
	Use(ctx context.Context, s Settings) (StoreUse, error)
	// Retire moves the objects of a former cluster to another location in the object store, so that
	// a new cluster can claim the store. It returns that location, or "" if there were no objects.
	// It can be repeated after an error.
	Retire(ctx context.Context, s Settings) (string, error)
}

// StoreUse describes what a former cluster has left in the object store.
type StoreUse int

// The values of StoreUse.
const (
	StoreUnused  StoreUse = iota // a new cluster can claim it
	StoreClaimed                 // claimed by a cluster that has no streams or backups in it
	StoreHasData
)

// recovering returns the step that this agent must take because of a recovery (see Recovery), or
// nil. While a recovery runs, the agent keeps its node stopped. Afterwards, it moves the old
// cluster's files into a subdirectory of the data directory.
func recovering(v View) *Step {
	switch pending := v.Record.Pending; {
	case v.Journal.Stage == datadir.Retiring:
		return &Step{Do: Retire, Why: "the data directory is partly set aside"}
	case v.Journal.Stage != "":
		return alarm("the recovery on this machine was interrupted: repeat ursula agent recover, or run it with --cancel")
	case pending.ID != "" && v.Halted != pending.ID:
		return &Step{Do: Halt, Why: "node " + pending.Node + " recovers the cluster"}
	case pending.ID != "":
		return wait("node %s recovers the cluster; if that was interrupted, repeat ursula agent recover, or run it with --cancel", pending.Node)
	case v.Record.replaces(v.Directory.Cluster):
		return &Step{Do: Retire, Why: "a recovery has replaced cluster " + v.Directory.Cluster}
	}
	return nil
}

// mayBootstrap reports whether this node is a candidate to create a new, empty cluster. Both of
// these must hold:
//   - its data directory has an id, but has held no streams and belongs to no cluster;
//   - identity.json names this directory for the bootstrap, or that file does not exist yet and no
//     other node has data.
func (v View) mayBootstrap() bool {
	d := v.Directory
	if d.Disk == "" || d.HasData || d.Cluster != "" {
		return false
	}
	return v.Identity.Disk == d.Disk || v.Identity == ClusterIdentity{} && v.peerWithData() == ""
}

// occupied returns the step to take instead of bootstrapping a new cluster, if a former cluster has
// claimed the object store. The new cluster's nodes would refuse such a store. The result is nil if
// this node has no such step to take.
//
// If the former cluster has left streams or backups there, occupied raises an alarm, because the
// operator may want to restore them. Otherwise it returns a Vacate step, which frees the store by
// moving the former cluster's objects to another location. Only the node that identity.json names
// for the bootstrap takes that step.
func occupied(v View) *Step {
	switch {
	case !v.mayBootstrap():
		return nil
	case v.Store == StoreHasData:
		return alarm("%s has the data of an earlier cluster: run ursula agent recover on one machine to restore it, "+
			"or with --empty to set it aside", v.Settings["cold"])
	case v.Store == StoreClaimed && v.Identity.Disk == v.Directory.Disk:
		return &Step{Do: Vacate, Why: "an earlier cluster without streams has claimed " + v.Settings["cold"]}
	}
	return nil
}

func (a *Agent) halt(ctx context.Context, v View) error {
	if err := a.Stop(ctx); err != nil {
		return err
	}
	a.halted = v.Record.Pending.ID
	return nil
}

// retire stops the node and moves the contents of its data directory into a subdirectory. It is
// used after a recovery has replaced the node's cluster. With an empty directory, the node then
// joins the new cluster like a new machine.
func (a *Agent) retire(ctx context.Context, v View) (err error) {
	if err := a.Stop(ctx); err != nil {
		return err
	}
	j := v.Journal
	if j.Stage == "" {
		j.Stage = datadir.Retiring
		if j.Aside, err = a.Data.FreeName(v.Directory.Disk); err != nil {
			return err
		}
		if err := a.Data.Save(j); err != nil {
			return err
		}
	}
	if err := errors.Join(a.Data.SetAside(j), a.dropPlan()); err != nil {
		return err
	}
	a.Log.Warn("the data directory of the former cluster is kept; delete it when it is no longer needed", "path", a.Data.Aside(j))
	return a.Data.Finish()
}

func (a *Agent) vacate(ctx context.Context, v View) error {
	to, err := a.Cold.Retire(ctx, v.Settings)
	if err == nil {
		a.Log.Warn("the objects of the earlier cluster were moved", "to", to)
	}
	return err
}

// journal returns the progress of replacing the data directory's contents, or zero if no
// replacement is under way.
func (o *Options) journal() (datadir.Journal, error) {
	if o.Data.Path == "" {
		return datadir.Journal{}, nil
	}
	return o.Data.Journal()
}

// dropPlan deletes the saved steps of this node's restart (a rollout.Plan). Call it when the
// contents of the data directory are replaced, because the plan was made for the node's former
// cluster.
func (o *Options) dropPlan() error {
	if err := o.FS.Remove(path.Join(o.State, planFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return o.FS.SyncDir(o.State) // also without a file: a killed process may have removed it
}

// The code below tracks what a recovery does to the object store. A recovery may give the store to
// the new cluster, or move the old cluster's objects aside. After either, the old nodes cannot
// start on the store, so the recovery can no longer be undone.

var errTakenOver = errors.New("another machine has taken the recovery over, or canceled it: run the command with --cancel here")

// recordStore saves the object store's current owner in the pending Attempt. Call it before the
// recovery changes the store. Recovery.reversible later uses the saved value to detect a change of
// owner.
//
// The value is the result of Builder.StoreIdentity, and goes into Attempt.Store. If an earlier
// attempt has already set that field, it is not overwritten.
//
// recordStore returns the onRetire callback for Builder.Build. That callback records in
// Attempt.Retired where the old cluster's objects are moved.
func (r *Recovery) recordStore(ctx context.Context, s Settings, j datadir.Journal) (retiring func(to string) error, err error) {
	store, err := r.Builder.StoreIdentity(ctx, s)
	if err != nil {
		return nil, err
	}
	update := func(change func(*Attempt)) error {
		return r.objects().updateRecord(ctx, func(record *Record) error {
			if record.Pending.ID != j.Attempt {
				return errTakenOver
			}
			change(&record.Pending)
			return nil
		})
	}
	retiring = func(to string) error {
		var kept string
		err := update(func(a *Attempt) {
			if a.Retired == "" && a.Store == store {
				// Keep the first location: later ones only get what a failed Build left.
				a.Retired = to
			}
			kept = cmp.Or(a.Retired, to)
		})
		if err == nil {
			r.Say("the objects of the old cluster are kept in %s", kept)
		}
		return err
	}
	return retiring, update(func(a *Attempt) { a.Store = cmp.Or(a.Store, store) })
}

// owns reports whether the pending recovery attempt belongs to this machine. The undo method
// cancels only such an attempt.
//
// An attempt belongs to this machine if this node started it, or if its id is j.Attempt. The second
// case lets Cancel adopt the attempt of a lost machine, by putting that attempt's id into j.
func (r *Recovery) owns(j datadir.Journal, pending Attempt) bool {
	return pending.ID == j.Attempt || pending.Node == r.Node
}

// reversible returns nil if the recovery can be undone safely. That is no longer possible once the
// new cluster has taken over the object store, or the old cluster's objects have been moved. The
// old nodes could then not start on that store. reversible returns an error in these cases, and
// also if it cannot check them.
func (r *Recovery) reversible(ctx context.Context, j datadir.Journal) error {
	_, record, err := r.objects().identity(ctx)
	pending := record.Pending
	switch {
	case err != nil:
		return err
	case !r.owns(j, pending) || pending.Store == "":
		return nil
	case pending.Retired != "":
		return pending.retiredError()
	}
	wanted, err := r.wanted(ctx)
	if err != nil {
		return err
	}
	store, err := r.Builder.StoreIdentity(ctx, wanted.Settings(r.Node, r.Own))
	if err == nil && store != pending.Store {
		return errors.New("the object store has been taken over, so the old nodes would be fenced: repeat the recovery to finish it")
	}
	return err
}

// retiredError returns the error for a recovery that cannot be undone, because it has moved the old
// cluster's objects to a.Retired. The message tells the operator how to proceed.
func (a Attempt) retiredError() error {
	return fmt.Errorf("the objects of the old cluster were moved to %s: repeat the recovery with its --empty or --from, "+
		"or bring the old data back with: ursula agent recover --from %s --force", a.Retired, shellquote.Word(a.Retired))
}
