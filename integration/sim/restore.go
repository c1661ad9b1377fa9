package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/storecmd"
	"ursula/core/objstore/dirstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// Disk is the disk of a machine. A node's data directory is /data.
type Disk = faultfs.FS

const (
	dataDir   = "/data"
	storesDir = "/stores" // parent directory of the dir: stores
)

// directoryOf returns the URL of a dir: store on a node's disk. Each has its own path, so that one
// machine can mount all.
func directoryOf(node string) string { return "dir:" + path.Join(storesDir, node) }

// mount copies a directory of another disk to a path.
func mount(disk *Disk, at string, from *Disk, dir string) error {
	for name, content := range Files(from, dir) {
		name = at + strings.TrimPrefix(name, dir)
		if err := errors.Join(vfs.MakeDir(disk, path.Dir(name)), vfs.ReplaceFile(disk, name, content)); err != nil {
			return err
		}
	}
	return nil
}

// openDirectory opens a dir: store on a simulated disk.
func openDirectory(on vfs.FS, d coldstore.Description, reading bool) (coldstore.Store, error) {
	return dirstore.Open(dirstore.Options{FS: on, Dir: strings.TrimPrefix(d.URL, "dir:"), Reading: reading})
}

// Ctl runs "ursula ctl restore" or "ursula ctl recover" on a disk, and returns its output.
func (c *Cluster) Ctl(on *Disk, command string, args ...string) (string, error) {
	return c.ctl(c.machine(on), command, args)
}

func (c *Cluster) ctl(machine storecmd.Machine, command string, args []string) (string, error) {
	cmd := machine.Restore()
	if command == "recover" {
		cmd = machine.Recover()
	}
	var out strings.Builder
	cmd.SetArgs(args)
	cmd.SetIn(strings.NewReader(""))
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SilenceUsage = true
	err := cmd.Execute()
	c.Logf("operator: ursula ctl %s %s\n%s", command, strings.Join(args, " "), &out)
	return out.String(), err
}

// Restore creates the disk of a node from an object store, and returns the command's output.
func (c *Cluster) Restore(s *Server, from string, flags ...string) (*Disk, string, error) {
	return c.restoreOn(faultfs.New(), s, from, flags)
}

// RestoreDirectory is Restore from the dir: store of a stopped node.
func (c *Cluster) RestoreDirectory(s, from *Server, flags ...string) (*Disk, string, error) {
	disk := faultfs.New()
	if err := mount(disk, storesDir, from.FS(), storesDir); err != nil {
		return nil, "", err
	}
	return c.restoreOn(disk, s, from.Config.Cold.Store.URL, flags)
}

func (c *Cluster) restoreOn(disk *Disk, s *Server, from string, flags []string) (*Disk, string, error) {
	return c.create(disk, "restore", append([]string{"--from", from, "--data", dataDir, "--node-id", s.ID}, flags...))
}

// OldDir is where Recover mounts the data directory of its i-th disk.
func OldDir(i int) string { return fmt.Sprint("/old/", i) }

// Recover creates the disk of a node from the disks of stopped nodes, and returns the command's
// output.
func (c *Cluster) Recover(s *Server, from []*Disk, flags ...string) (*Disk, string, error) {
	disk, args := faultfs.New(), []string{"--into", dataDir, "--node-id", s.ID}
	for i, old := range from {
		if err := errors.Join(mount(disk, OldDir(i), old, dataDir), mount(disk, storesDir, old, storesDir)); err != nil {
			return nil, "", err
		}
		args = append(args, "--data", OldDir(i))
	}
	return c.create(disk, "recover", append(args, flags...))
}

// create runs a command that creates a data directory, and then cuts the power. The command must
// not change old directories, nor leave files behind after a refusal or a dry run.
func (c *Cluster) create(disk *Disk, command string, args []string) (*Disk, string, error) {
	before := Files(disk, "/old")
	var out string
	disk, err := c.runCommand(disk, func(m storecmd.Machine) (err error) {
		out, err = c.ctl(m, command, args)
		return err
	})
	if !maps.EqualFunc(before, Files(disk, "/old"), bytes.Equal) {
		c.Fail(fmt.Errorf("%s has changed an old directory", command))
	}
	if left := Files(disk, dataDir); len(left) > 0 && (err != nil || slices.Contains(args, "--dry-run")) {
		c.Fail(fmt.Errorf("%s has left %v behind", command, slices.Collect(maps.Keys(left))))
	}
	return disk.CrashClone(c.Plan.Rand(out)), out, err
}

// Files returns the content of all files below a directory, by path.
func Files(disk *Disk, dir string) map[string][]byte {
	files := map[string][]byte{}
	names, _ := disk.List(dir) // fails for a file, and for a missing directory
	for _, name := range names {
		name = path.Join(dir, name)
		if content, err := vfs.ReadFile(disk, name, 1<<30); err == nil {
			files[name] = content
		} else {
			maps.Copy(files, Files(disk, name))
		}
	}
	return files
}

// Objects returns the content of all objects in a store, by key.
func (c *Cluster) Objects(url string) (map[string][]byte, error) {
	ctx, objects := context.Background(), map[string][]byte{}
	store, err := c.OpenStore(ctx, coldstore.Description{URL: url})
	if err != nil {
		return nil, err
	}
	for object, err := range store.List(ctx, "") {
		if err == nil {
			objects[object.Key], _, err = store.Read(ctx, object.Key, 1<<30)
		}
		if err != nil {
			return nil, err
		}
	}
	return objects, nil
}

// VerifyStore does what "ursula ctl cold verify" does.
func (c *Cluster) VerifyStore(url string) error {
	store, err := c.OpenStore(context.Background(), coldstore.Description{URL: url})
	if err != nil {
		return err
	}
	found, err := restore.Verify(context.Background(), store)
	if err == nil {
		if err = found.Summary(); err != nil {
			err = fmt.Errorf("%w: %v %v", err, found.Damage, found.Unknown)
		}
	}
	if err != nil {
		return fmt.Errorf("verify %s: %w", url, err)
	}
	return nil
}
