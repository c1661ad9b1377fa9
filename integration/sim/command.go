package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/storecmd"
	"ursula/core/base/buggify"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// disturbedCommand names the faults of restore, recover and backup copy.
const disturbedCommand = "fault/disturbed command"

// command is a command of ctl that works on a disk and object stores, without a server.
type command func(storecmd.Machine) error

// machine returns what a command works on, without latency or faults.
func (c *Cluster) machine(on *Disk) storecmd.Machine {
	open := func(ctx context.Context, d coldstore.Description) (coldstore.Store, error) {
		if !d.Shared() {
			return openDirectory(on, d, true)
		}
		return c.OpenStore(ctx, d)
	}
	return storecmd.Machine{FS: on, Open: open, OpenForReading: open}
}

// runCommand runs a command, and returns the resulting disk. If disturbsCommands is set, each of
// the first attempts gets a fault, at a later call each time. A failed attempt is retried, and the
// first success is final.
func (c *Cluster) runCommand(on *Disk, run command) (*Disk, error) {
	if !c.disturbsCommands.Load() {
		return on, run(c.machine(on))
	}
	const attempts = 5
	r := c.Plan.Rand(fmt.Sprint("command at ", time.Now()))
	stride, spared := pick(r, 10, 40, 40, 120), 0
	var settled time.Time // when the last late request arrives
	// unsure is set if an attempt crashed or had an I/O error, and may have completed its
	// directory.
	unsure := false
	// A directory that a retry refuses is complete. A node that starts on it makes that durable.
	outcome := func(err error) error {
		if unsure && errors.Is(err, restore.ErrNotEmpty) {
			return on.SyncDir(dataDir)
		}
		return err
	}
	for range attempts {
		spared += r.IntN(stride)
		a := attempt{cluster: c, random: r, disk: on, spared: spared}
		err := a.run(run)
		on = a.disk
		if a.settled.After(settled) {
			settled = a.settled
		}
		if a.struck {
			c.Count(disturbedCommand, 1)
		}
		if !a.crashed && outcome(err) == nil {
			return on, nil
		}
		unsure = unsure || a.crashed || a.broken
		if !unsure && len(Files(on, dataDir)) > 0 {
			return on, err // the caller reports the files
		}
	}
	time.Sleep(time.Until(settled) + time.Second)
	return on, outcome(run(c.machine(on)))
}

// attempt is one run of a command, as a process whose calls pass the seams.
type attempt struct {
	cluster *Cluster
	random  *rand.Rand
	disk    *Disk
	spared  int // calls to let pass before the fault

	struck, crashed, broken bool
	settled                 time.Time
}

func (a *attempt) run(run command) error {
	c, r := a.cluster, a.random
	p := &process{server: &Server{ID: "ctl", cluster: c}, stopping: context.Background()}
	p.server.process, p.disk = p, newDisk(a.disk, c.syncTime, p.useDisk)
	open := func(ctx context.Context, d coldstore.Description) (coldstore.Store, error) {
		if !d.Shared() {
			return openDirectory(p.disk, d, true)
		}
		store, err := c.OpenStore(ctx, d)
		return remoteStore{store, d.URL, p}, err
	}
	defer c.seams.add(func(at call) (e callFate) {
		// Most calls are reads, but the writes decide what a retry finds.
		if at.from != p.server.ip || a.struck || !at.changes && r.IntN(8) != 0 {
			return e
		}
		a.spared--
		if a.spared >= 0 {
			return e
		}
		a.struck = true
		long := between(r, time.Second, longestDelay)
		switch how := r.IntN(5); {
		case how < 2 && at.possible != 0:
			e = someFailure(r, at.possible, long)
			a.broken, a.settled = e.fault == buggify.Broken, time.Now().Add(e.delay)
		case how < 4:
			a.crashed = true
			p.dead.Store(true)
			a.disk = pick(r, p.disk.KillClone, func() *faultfs.FS { return p.disk.CrashClone(r) })()
		default:
			e.delay = long
		}
		c.Logf("ctl meets a fault at %v: %+v, crash: %v", at.callKind, e, a.crashed)
		return e
	})()
	return run(storecmd.Machine{FS: p.disk, Open: open, OpenForReading: open})
}

// CopyBackup does what "ursula ctl backup copy" does.
func (c *Cluster) CopyBackup(name, from, to string) error {
	_, err := c.runCommand(faultfs.New(), func(m storecmd.Machine) error {
		var stores [2]objstore.Conditional
		for i, url := range []string{from, to} {
			store, err := m.Open(context.Background(), coldstore.Description{URL: url})
			if err != nil {
				return err
			}
			stores[i] = store
		}
		_, err := restore.CopyBackup(context.Background(), stores[0], stores[1], name)
		c.Logf("operator: ursula ctl backup copy %s --from %s --to %s: %v", name, from, to, err)
		return err
	})
	return err
}
