package agent

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/rollout"
)

// act executes a step.
func (a *Agent) act(ctx context.Context, v View, s Step) error {
	switch s.Do {
	case Claim:
		return a.Disk.Claim()
	case Identify:
		return a.identify(ctx, v)
	case Bootstrap:
		return a.Disk.Bootstrap(v.Identity, v.Wanted)
	case Install:
		return a.install(ctx, v)
	case Start:
		return a.Service.Start(ctx)
	case Add, Replace, Remove:
		return a.changeMember(ctx, s, v.Wanted.Peer(s.Peer))
	case Take:
		return a.setLeaseHolder(ctx, v.Lease, a.Node)
	case Yield:
		return a.yield(ctx, v)
	case Roll:
		return a.roll(ctx, v)
	case Halt:
		return a.halt(ctx, v)
	case Retire:
		return a.retire(ctx, v)
	case Vacate:
		return a.vacate(ctx, v)
	case Idle:
		return a.Files.Renew()
	case Wait: // an absent node or a bad secret may keep the agent from ever going idle
		if v.releaseWorks() {
			return a.Files.Renew()
		}
	}
	return nil
}

// releaseWorks reports whether the node runs the desired binary and settings, and a rollout could
// go on.
func (v View) releaseWorks() bool {
	restarted, _ := admin.Restarted(v.Node)(v.Status)
	return restarted && v.Process == Serving && !v.Rolling && v.Installed == v.release() && v.Running == v.Installed
}

// identify creates identity.json in the object store. That object names this node's data directory
// as the one that bootstraps the cluster. If several agents race to create the object, one wins,
// and the others return nil.
func (a *Agent) identify(ctx context.Context, v View) error {
	if err := a.objects.write(ctx, identityKey, "", newIdentity(a.Node, v.Directory)); !isConflict(err) {
		return err
	}
	return nil
}

// newIdentity returns the ClusterIdentity (the content of identity.json) for a node's data
// directory. If the directory belongs to no cluster yet, newIdentity computes the id of a new
// cluster whose only initial member is this node.
func newIdentity(node string, d Directory) ClusterIdentity {
	id := ClusterIdentity{Node: node, Disk: d.Disk, Cluster: d.Cluster}
	if id.Cluster == "" {
		id.Cluster = membership.ClusterID([]membership.InitialMember{{ID: node, Disk: id.Disk}})
	}
	return id
}

// install installs the desired binary and settings, and restarts the process at once. It is for a
// node that is new or is unable to serve. A working member is restarted by the roll method instead,
// which first moves the node's leaderships away.
//
// install also deletes an unfinished rollout plan if the data directory belongs to no cluster yet.
// Such a plan can only be left over from an earlier data directory.
func (a *Agent) install(ctx context.Context, v View) error {
	want := v.release()
	if v.Rolling && v.Directory.Cluster == "" {
		if err := a.dropPlan(); err != nil {
			return err
		}
	}
	if err := a.replaceFiles(v, want); err != nil {
		return err
	}
	if err := a.Service.Restart(ctx); err != nil {
		return err
	}
	return a.updateState(func(s *state) { s.Running = want })
}

func (a *Agent) replaceFiles(v View, want Release) error {
	if v.Refusal != "" {
		return nil // v.Settings are not those of want
	}
	if err := a.Files.Install(want.Program, v.Settings); err != nil {
		return err
	}
	return a.updateState(func(s *state) { s.Installed = want })
}

func (a *Agent) changeMember(ctx context.Context, s Step, p membership.Peer) error {
	client, err := a.client()
	if err != nil {
		return err
	}
	switch s.Do {
	case Add:
		_, err = client.Add(ctx, p)
	case Replace:
		_, err = client.Replace(ctx, p.ID, p)
	case Remove:
		_, err = client.Remove(ctx, p.ID)
	}
	return err
}

// yield frees the restart lease. If that interrupts this node's restart, it first undrains the
// node, because the next holder needs an active member to drain its own. The plan drains the node
// again when it resumes.
func (a *Agent) yield(ctx context.Context, v View) error {
	if v.Rolling && v.Process == Serving { // the status may not show the drain yet
		client, err := a.client()
		if err != nil {
			return err
		}
		if _, err := client.Undrain(ctx, a.Node); err != nil {
			return err
		}
	}
	return a.setLeaseHolder(ctx, v.Lease, "")
}

// setLeaseHolder gives a node the restart lease (the sole right to restart), or frees the lease if
// holder is "". It does nothing if the stored lease has changed since this agent last read it.
func (a *Agent) setLeaseHolder(ctx context.Context, seen Lease, holder string) error {
	err := a.objects.write(ctx, leaseKey, a.lease.version, Lease{Holder: holder, Heartbeat: seen.Heartbeat + 1})
	if isConflict(err) {
		return nil // the next poll shows the new holder
	}
	return err
}

// stepTimeout is how long one rollout step may block the agent's loop. The step is resumed in the
// next iteration.
const stepTimeout = 2 * time.Second

// roll starts or resumes this node's graceful restart, whose steps are saved as a rollout.Plan.
func (a *Agent) roll(ctx context.Context, v View) error {
	file, err := rollout.Open(a.FS, path.Join(a.State, planFile))
	if err != nil {
		return err
	}
	defer file.Close()
	plan, unfinished, err := a.plan()
	if err == nil && !unfinished {
		plan, err = a.beginRollout(v, file)
	}
	if err != nil {
		return err
	}
	err = a.runRollout(ctx, plan, file.Save)
	if stuck := new(rollout.StuckError); errors.As(err, &stuck) {
		a.logProgress("rollout waits to %s node %s: %s", stuck.Step.Do, a.Node, stuck.Why)
		return nil
	}
	if err != nil {
		return err
	}
	return a.updateState(func(s *state) { s.Running = s.Installed })
}

// beginRollout prepares the restart of this node. It installs the desired binary and settings,
// which the next process will use. It then saves a rollout plan for restarting the running process.
func (a *Agent) beginRollout(v View, file *rollout.File) (rollout.Plan, error) {
	self := a.self()
	self.Boot = v.Status.Boot
	plan := rollout.New([]rollout.Node{self}, "the service")
	if err := a.replaceFiles(v, v.release()); err != nil {
		return plan, err
	}
	return plan, file.Save(plan)
}

func (a *Agent) runRollout(ctx context.Context, p rollout.Plan, save func(rollout.Plan) error) error {
	client, err := a.client()
	if err != nil {
		return err
	}
	e := rollout.Executor{
		Cluster: client, Nodes: process{rollout.Processes{Secret: a.Disk.Secret()}, a.Service}, Save: save,
		Progress: func(progress string) { a.logProgress("rollout: %s", progress) }, Timeout: stepTimeout, Pause: a.Busy / 4,
		ClusterInsecure: true, // the agent has checked the node's settings
	}
	return e.Run(ctx, p)
}

// logProgress logs a message, unless it equals the previous one.
func (a *Agent) logProgress(format string, args ...any) {
	if line := fmt.Sprintf(format, args...); line != a.progress {
		a.progress = line
		a.Log.Info(line)
	}
}

// process implements rollout.Nodes. It starts the node through its Service instead of a shell
// command.
type process struct {
	rollout.Processes
	service Service
}

// Start implements rollout.Nodes.
func (p process) Start(ctx context.Context, _ rollout.Node, _ string) error {
	return p.service.Start(ctx)
}
