package datadir

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"runtime"
	"slices"

	"ursula/core/base/feature"
	"ursula/core/base/formats"
	"ursula/core/base/shellquote"
	"ursula/core/node/setup"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// Versions of node.json.
const (
	identityVersion = 2
	// Version 3 marks a directory whose cluster has split a group. It is only read.

	// migratedVersion marks a directory of release 0.1 whose migration is committed.
	migratedVersion = 4
	// Later versions record a feature version, which is lower by featureOffset. They add no field,
	// because earlier releases would take its effect on the checksum for damage.
	featureOffset = 2
	newestVersion = feature.Newest + featureOffset
)

const maxIdentityBytes = 16 << 10

// NodeIdentity is the content of node.json (docs/internals/formats/node.md). Each field but Version
// is set once.
type NodeIdentity struct {
	Version int    `json:"version"`
	NodeID  string `json:"node_id"`
	// Disk is a random id that distinguishes this directory from others with the same node ID.
	Disk   string       `json:"disk"`
	Engine setup.Engine `json:"engine"`
	// Groups is the initial number of groups; 0 until a member has formed or joined its cluster.
	Groups         int      `json:"groups"`
	Cluster        string   `json:"cluster"`  // "" on a node that was never part of one
	InitialMembers []string `json:"founders"` // empty on a node that was added later
	Begun          bool     `json:"begun"`    // the groups were opened, so there is a journal
	Checksum       uint32   `json:"checksum"` // checksum of the preceding fields
}

func newIdentity(o *Options) NodeIdentity {
	return NodeIdentity{
		Version: identityVersion, NodeID: o.NodeID, Disk: rand.Text(), Engine: o.Engine, Groups: o.Groups,
	}
}

// unused reports whether the node has neither served nor found a cluster.
func (id NodeIdentity) unused() bool { return !id.Begun && id.Cluster == "" }

// DefaultGroups returns the number of groups for a node that is not configured with one.
func DefaultGroups() int { return groupsFor(runtime.NumCPU()) }

// groupsFor returns one group per core, rounded up to a multiple of three so that three nodes lead
// equally many.
func groupsFor(cores int) int { return (cores + 2) / 3 * 3 }

// FeatureVersion returns the feature version that Version records, or 0.
func (id NodeIdentity) FeatureVersion() uint64 {
	if id.Version > migratedVersion {
		return uint64(id.Version - featureOffset)
	}
	return 0
}

// versionIsDamaged reports whether the checksum matches with one of the known versions in the place
// of id.Version.
func (id NodeIdentity) versionIsDamaged() bool {
	for id.Version = identityVersion; id.Version <= newestVersion; id.Version++ {
		if id.Checksum == id.sum() {
			return true
		}
	}
	return false
}

// sum returns the checksum. Without it, a flipped bit in the number of groups would silently hide
// streams.
func (id NodeIdentity) sum() uint32 {
	id.Checksum = 0
	fields, err := json.Marshal(id)
	if err != nil {
		// Unreachable: an identity has only strings and numbers.
		panic("datadir: identity cannot be encoded: " + err.Error())
	}
	return crc32.Checksum(fields, crc32.MakeTable(crc32.Castagnoli))
}

// checkOptions returns ErrMismatch unless the directory may be opened with o.
func (id *NodeIdentity) checkOptions(o *Options) error {
	switch {
	case o.Groups != 0 && id.Groups != 0 && o.Groups != id.Groups:
		return fmt.Errorf("%w: it has %d groups, not %d; the number of groups is fixed when the "+
			"directory is created: leave --groups out, or choose another --data", ErrMismatch, id.Groups, o.Groups)
	case o.Engine != id.Engine:
		return fmt.Errorf("%w: its engine is %s, not %s: choose another --data", ErrMismatch, id.Engine, o.Engine)
	case o.NodeID != id.NodeID:
		return fmt.Errorf("%w: it belongs to node %q, not to node %q: choose another --data, or give --node-id %s",
			ErrMismatch, id.NodeID, o.NodeID, shellquote.Word(id.NodeID))
	}
	return nil
}

// CheckStandalone returns ErrMismatch for a member's directory. Without the other members, its
// groups would wait forever for a leader.
func (id NodeIdentity) CheckStandalone() error {
	if id.Cluster == "" {
		return nil
	}
	return fmt.Errorf("%w: it belongs to a member of cluster %s: start it with --cluster-listen and --peers, "+
		"or, if that cluster is lost, build a standalone node from it with ursula ctl recover", ErrMismatch, id.Cluster)
}

// IdentityPath returns the file with a directory's identity.
func IdentityPath(dir string) string { return path.Join(dir, identityFile) }

// Inspect reads a directory's identity, also while a process uses it. The error wraps
// fs.ErrNotExist if there is none yet, ErrDamaged if it cannot be trusted, and formats.ErrNewer if
// a later release has used the directory.
func Inspect(files vfs.FS, dir string) (id NodeIdentity, err error) {
	name := IdentityPath(dir)
	encoded, err := vfs.ReadFile(files, name, maxIdentityBytes)
	if err != nil {
		return id, fmt.Errorf("read %s: %w", name, err)
	}
	switch err := json.Unmarshal(encoded, &id); {
	case id.Version > newestVersion && !id.versionIsDamaged():
		// A newer version may have other fields, which change the checksum.
		return id, formats.Check(name, id.Version, newestVersion)
	case err != nil:
		return id, damaged(name, err.Error())
	case id.Version < identityVersion && id.Checksum == id.sum():
		return id, fmt.Errorf("%s has version %d; this build reads %d to %d: run the release that wrote it, or a later one",
			name, id.Version, identityVersion, newestVersion)
	case id.Checksum == id.sum() && id.Groups > stream.MaxGroups:
		return id, fmt.Errorf("%s: the directory has %d groups, and this build supports %d: "+
			"run release 0.1 on it, and copy the streams by HTTP", name, id.Groups, stream.MaxGroups)
	case id.Checksum != id.sum() || id.Groups < 0 || id.Groups > stream.MaxGroups:
		return id, damaged(name, "its checksum does not match")
	}
	return id, nil
}

func damaged(name, why string) error {
	return fmt.Errorf("%w: %s: %s; it holds what the directory was created with: %s", ErrDamaged, name, why, formats.SettingsRemedy)
}

// checkJournal refuses a directory that has only one of identity and journal. Without the identity,
// another number of groups would hide its streams. Without the journal, a voter would forget its
// vote and what it acknowledged.
func checkJournal(files vfs.FS, dir string, begun bool) error {
	names, err := files.List(path.Join(dir, journalDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory: %w", err)
	}
	lacking, err := LacksSegments(files, dir)
	switch {
	case err != nil:
		return err
	case !begun && len(names) > 0:
		return damaged(path.Join(dir, identityFile), "it is missing although there is a journal")
	case begun && (len(names) == 0 || lacking):
		return fmt.Errorf("%w: %s is missing or empty although the node has written to it: put it back, or %s",
			ErrDamaged, path.Join(dir, journalDir), formats.Remedy)
	}
	return nil
}

// LacksSegments reports whether a directory has a Raft snapshot, but no journal segment. A group
// stores its term in the journal before it has a snapshot, so segments are missing then.
func LacksSegments(files vfs.FS, dir string) (bool, error) {
	if found, err := hasFile(files, JournalPath(dir), ".seg"); found || err != nil {
		return false, err
	}
	groups, err := Groups(files, dir)
	for _, group := range groups {
		if found, err := hasFile(files, GroupPath(dir, group), ".snap"); found || err != nil {
			return found, err
		}
	}
	return false, err
}

func hasFile(files vfs.FS, dir, extension string) (bool, error) {
	names, err := files.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("data directory: %w", err)
	}
	return slices.ContainsFunc(names, func(name string) bool { return path.Ext(name) == extension }), nil
}
