package agentcmd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"ursula/control/agent"
	"ursula/control/membership"
	"ursula/control/membership/memberlist"
	"ursula/control/placement"
	"ursula/core/base/textfile"
	"ursula/core/node"
	"ursula/core/storage/vfs"
)

// disk is the data directory of a node.
type disk struct{ node, dir string }

var _ agent.Disk = disk{}

// Describe implements agent.Disk.
func (d disk) Describe() (agent.Directory, error) {
	id, err := node.Inspect(vfs.OS{}, d.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return agent.Directory{}, nil
	}
	return agent.Directory{Disk: id.Disk, Cluster: id.Cluster, Begun: id.Begun}, err
}

// Claim implements agent.Disk.
func (d disk) Claim() error {
	return d.use(func(*node.Directory) error { return nil })
}

// Bootstrap implements agent.Disk. It leaves what a node leaves that crashes after it has
// decided to begin a cluster, and the next process goes on from there.
func (d disk) Bootstrap(id agent.Identity, w agent.Wanted) error {
	return d.use(func(dir *node.Directory) error {
		groups := dir.Identity().Groups
		if groups == 0 {
			groups, _ = strconv.Atoi(w.Serve["groups"]) // the process refuses what is no number
		}
		if groups == 0 {
			groups = node.DefaultGroups()
		}
		members, err := memberlist.Open(dir, func(membership.List) {}, func(placement.Placement) {})
		if err != nil {
			return err
		}
		first := membership.Founder{ID: d.node, Address: w.Peer(d.node).Address, Disk: id.Disk}
		if err := members.SetFounders([]membership.Founder{first}, placement.Placement{}); err != nil {
			return err
		}
		return dir.Form(id.Cluster, groups, []string{d.node})
	})
}

// Secret implements agent.Disk.
func (d disk) Secret() string {
	text, err := textfile.Read(filepath.Join(d.dir, "admin-secret"))
	if err != nil {
		return "" // the server says then what it needs
	}
	return strings.TrimSpace(string(text))
}

// use locks the directory, and leaves everything in it to its owner.
func (d disk) use(do func(*node.Directory) error) error {
	dir, err := node.Claim(node.DirectoryOptions{FS: vfs.OS{}, Dir: d.dir, NodeID: d.node, Engine: node.RaftWAL})
	if err != nil {
		return err
	}
	return errors.Join(do(dir), dir.Close(), d.giveAway())
}

// giveAway has the files belong to whom the directory belongs: the service is not root.
func (d disk) giveAway() error {
	user, group, ok, err := owner(d.dir)
	if err != nil || !ok {
		return err
	}
	return filepath.WalkDir(d.dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, user, group)
	})
}

// owner returns to whom a file belongs. ok is false unless this process is root, which
// alone can give files to others.
func owner(path string) (user, group int, ok bool, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, 0, false, err
	}
	of, ok := info.Sys().(*syscall.Stat_t)
	if !ok || os.Geteuid() != 0 {
		return 0, 0, false, nil
	}
	return int(of.Uid), int(of.Gid), true, nil
}
