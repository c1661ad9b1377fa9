package storecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/usage"
	"ursula/control/stores"
	"ursula/core/node/datadir"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/flipfs"
)

// NewRecover returns `recover`.
func NewRecover() *cobra.Command { return thisMachine().Recover() }

// Recover returns `recover` for a machine.
func (m Machine) Recover() *cobra.Command {
	r := recovery{Machine: m}
	cmd := &cobra.Command{
		Use:   "recover --data DIR [--data DIR]...",
		Short: "Create the first node of a new cluster from surviving data directories",
		Long: `Create the first node of a new cluster from surviving data directories.

Use this command after a permanent loss of quorum, for the directories of fenced nodes, and to restore a copy of a directory. Stop
the nodes first. Each group is taken from the directory or the object store that has its newest state. The command prints
what it will keep before it acts, and never changes the old directories. Old members cannot join the new cluster.

The new cluster takes over the object store that the directories name. With --to or --no-store, that store is not changed.
--to needs --drill for a copy that may run beside the original, or --promote for its replacement. What is recovered from the
directory of a drill is a drill too, unless you pass --promote.`,
		Example: `  ursula ctl recover --data /var/lib/ursula --dry-run
  ursula ctl recover --data /var/lib/ursula --data /mnt/node2 --into /var/lib/ursula-new`,
		Args: usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error { return r.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&r.old, "data", nil, "data `directory` of a stopped node; repeat it for each survivor")
	flags.StringVar(&r.dir, "into", "", "data `directory` of the new node; it must not exist, or be empty (default: the first --data with -recovered added)")
	flags.StringVar(&r.from, "from", "", "object `store` of the old cluster (default: the one that the directories name)")
	flags.BoolVar(&r.noStore, "no-store", false, "use the directories alone, because the object store is lost or unreachable")
	flags.StringVar(&r.options.Prefer, "prefer", "", "`history` to continue: one of the --data directories, or store")
	flags.StringVar(&r.nodeID, "node-id", "", "`id` of the new node in its cluster (default: that of the first --data)")
	r.addFlags(cmd)
	return cmd
}

// recovery is the arguments of `recover`.
type recovery struct {
	restoration
	old     []string
	noStore bool
}

func (r *recovery) run(cmd *cobra.Command) error {
	if err := r.checkArguments(); err != nil {
		return err
	}
	var named []coldstore.Description
	for _, dir := range r.old {
		s, err := r.openSurvivor(cmd.Context(), dir, r.noStore)
		if err != nil {
			return err
		}
		defer s.close()
		drill, err := datadir.IsDrill(r.FS, dir)
		if err != nil {
			return err
		}
		r.fromDrill = r.fromDrill || drill
		r.options.Survivors = append(r.options.Survivors, s.Survivor)
		r.inputs = append(r.inputs, s.directories...)
		if s.store.URL != "" && !slices.ContainsFunc(named, func(d coldstore.Description) bool { return d.URL == s.store.URL }) {
			named = append(named, s.store)
		}
	}
	source, err := r.chooseStore(cmd, named)
	if err != nil {
		return err
	}
	r.nodeID = cmp.Or(r.nodeID, r.options.Survivors[0].Identity.NodeID)
	return r.restore(cmd, source)
}

func (r *recovery) checkArguments() error {
	switch {
	case len(r.old) == 0:
		return usage.Errorf("--data is missing; without any surviving directory, use ursula ctl restore")
	case r.noStore && r.from != "":
		return usage.Errorf("--from and --no-store exclude each other")
	}
	for i, dir := range r.old {
		if slices.ContainsFunc(r.old[:i], func(other string) bool { return resolved(other) == resolved(dir) }) {
			return usage.Errorf("--data %s is given twice", dir)
		}
		if dir == restore.TheStore {
			r.old[i] = "./" + dir
		}
		if prefer := r.options.Prefer; prefer != "" && prefer != restore.TheStore && resolved(prefer) == resolved(dir) {
			r.options.Prefer = r.old[i]
		}
	}
	first, err := filepath.Abs(r.old[0])
	r.dir = cmp.Or(r.dir, first+"-recovered")
	return err
}

// chooseStore returns the store to recover from, without a URL if there is none.
func (r *recovery) chooseStore(cmd *cobra.Command, named []coldstore.Description) (coldstore.Description, error) {
	switch {
	case r.from != "":
		return storeOf(cmd, "from", r.from)
	case r.noStore || len(named) == 0:
		return coldstore.Description{}, nil
	case len(named) > 1:
		return coldstore.Description{}, usage.Errorf("the directories name the stores %s and %s: choose one with --from", named[0], named[1])
	}
	given, err := storeOf(cmd, "from", named[0].URL)
	d := named[0] // flags and the environment win over what the directory remembers
	d.Endpoint, d.Region, d.KMSKey = cmp.Or(given.Endpoint, d.Endpoint), cmp.Or(given.Region, d.Region), cmp.Or(given.KMSKey, d.KMSKey)
	d.PathStyle = given.PathStyle || d.PathStyle && !cmd.Flags().Changed("s3-path-style")
	r.recorded = d.S3
	return d, err
}

// survivor is an old data directory with the stores that it names.
type survivor struct {
	restore.Survivor
	store       coldstore.Description // store with the manifest; no URL if there is none
	directories []string              // directories that must not change
	stores      []coldstore.Store
}

// openSurvivor opens a data directory. With localOnly it does not use former stores in S3.
func (m Machine) openSurvivor(ctx context.Context, dir string, localOnly bool) (*survivor, error) {
	corrected := correctSettings(m.FS, dir)
	opened, err := datadir.OpenSurvivor(corrected.Correct(m.FS), dir)
	if err != nil {
		return nil, err
	}
	s := &survivor{Survivor: restore.Survivor{Survivor: opened, Corrected: corrected}, directories: []string{dir}}
	if err := s.openStores(ctx, m, localOnly); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// correctSettings looks for one flipped bit in each of the two files that say what a data directory
// is. Opening the directory reports any other problem.
func correctSettings(files vfs.FS, dir string) flipfs.Flips {
	flips, history := make(flipfs.Flips), filepath.Join(dir, stores.HistoryFile)
	for name, check := range map[string]func(vfs.FS) error{
		datadir.IdentityPath(dir): func(files vfs.FS) error { _, err := datadir.Inspect(files, dir); return err },
		history:                   func(files vfs.FS) error { _, err := stores.OpenHistory(files, history); return err },
	} {
		if check(files) != nil {
			flips.Search(files, name, func(corrected vfs.FS) bool { return check(corrected) == nil })
		}
	}
	return flips
}

// openStores opens the places other than the manifest's store where the node may have cold objects.
func (s *survivor) openStores(ctx context.Context, m Machine, localOnly bool) error {
	history, err := stores.OpenHistory(s.FS, filepath.Join(s.Dir, stores.HistoryFile))
	if err != nil {
		return err
	}
	others := append(history.Former(), withinData(s.Dir))
	for _, kept := range history.Kept() {
		if !kept.Shared() { // one in S3 may be gone, or closed to this machine
			others = append(others, kept.Location)
		}
	}
	// The directories of members have no manifest.
	if present := history.Current(); present.Shared() || s.Identity.Cluster == "" {
		s.store = present
	} else {
		others = append(others, present)
	}
	for _, d := range others {
		dir, local := strings.CutPrefix(d.URL, "dir:")
		if _, err := m.FS.List(dir); d.URL == "" || !local && localOnly || local && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		store, err := m.OpenForReading(ctx, d)
		if err != nil {
			return fmt.Errorf("%s: %w", d, err)
		}
		s.stores, s.Objects = append(s.stores, store), append(s.Objects, store)
		if local {
			s.directories = append(s.directories, dir)
		}
	}
	return nil
}

func (s *survivor) close() {
	for _, store := range s.stores {
		store.Close()
	}
	_ = s.Close() // the lock ends with the process anyway
}

// withinData describes the directory of cold objects in a data directory.
func withinData(dir string) coldstore.Description {
	return coldstore.Description{URL: "dir:" + filepath.Join(resolved(dir), coldDir)}
}

// resolved returns the absolute path without symbolic links, as far as it exists.
func resolved(path string) string {
	path, _ = filepath.Abs(path) // fails only without a working directory
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolved(parent), filepath.Base(path))
	}
	return path
}

// within reports whether path is dir or below it.
func within(path, dir string) bool {
	relative, err := filepath.Rel(resolved(dir), resolved(path))
	return err == nil && filepath.IsLocal(relative)
}
