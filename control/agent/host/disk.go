package host

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"ursula/control/agent"
	"ursula/control/membership"
	"ursula/control/membership/memberlist"
	"ursula/control/placement"
	"ursula/core/base/textfile"
	"ursula/core/node/datadir"
	"ursula/core/node/setup"
	"ursula/core/storage/vfs"
)

// Disk is the data directory of a node.
type Disk struct{ Node, Dir string }

var _ agent.Disk = Disk{}

// Describe implements agent.Disk.
func (d Disk) Describe() (agent.Directory, error) {
	id, err := datadir.Inspect(vfs.OS{}, d.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return agent.Directory{}, nil
	}
	return agent.Directory{Disk: id.Disk, Cluster: id.Cluster, HasData: id.Begun}, err
}

// Claim implements agent.Disk.
func (d Disk) Claim() error {
	return d.withLock(func(*datadir.Directory) error { return nil })
}

// Bootstrap implements agent.Disk. It writes the state of a node that crashed after deciding to
// bootstrap; the next start continues from there.
func (d Disk) Bootstrap(id agent.ClusterIdentity, w agent.Wanted) error {
	return d.withLock(func(dir *datadir.Directory) error {
		groups := dir.Identity().Groups
		if groups == 0 {
			groups, _ = strconv.Atoi(w.Serve["groups"]) // the server rejects an invalid number
		}
		if groups == 0 {
			groups = datadir.DefaultGroups()
		}
		members, err := memberlist.Open(dir, func(membership.List) {}, func(placement.Placement) {})
		if err != nil {
			return err
		}
		first := membership.InitialMember{ID: d.Node, Address: w.Peer(d.Node).Address, Disk: id.Disk}
		if err := members.SetInitialMembers([]membership.InitialMember{first}, placement.Placement{}); err != nil {
			return err
		}
		return dir.Form(id.Cluster, groups, []string{d.Node})
	})
}

// Secret implements agent.Disk.
func (d Disk) Secret() string {
	text, err := textfile.Read(filepath.Join(d.Dir, "admin-secret"))
	if err != nil {
		return "" // the server's refusal will explain
	}
	return strings.TrimSpace(string(text))
}

func (d Disk) withLock(do func(*datadir.Directory) error) error {
	dir, err := datadir.Claim(datadir.Options{FS: vfs.OS{}, Dir: d.Dir, NodeID: d.Node, Engine: setup.RaftWAL})
	if err != nil {
		return err
	}
	return errors.Join(do(dir), dir.Close())
}
