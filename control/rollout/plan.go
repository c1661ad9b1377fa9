package rollout

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"ursula/control/membership"
	"ursula/core/storage/vfs"
)

// Verb is what a step does.
type Verb string

// The verbs, in the order in which they apply to each node. The comments give the condition that
// completes each step.
const (
	Verify  Verb = "verify"   // all members are reachable and have caught up
	Drain   Verb = "drain"    // the node leads no group that another could take
	Stop    Verb = "stop"     // the node's process has exited
	Start   Verb = "start"    // a new process answers
	CatchUp Verb = "catch up" // the node's replicas have caught up
	Undrain Verb = "undrain"  // the node may lead again
)

func verbs() []Verb { return []Verb{Verify, Drain, Stop, Start, CatchUp, Undrain} }

// precedesExit reports whether the node's old process may still run when the step begins.
func (v Verb) precedesExit() bool { return v == Verify || v == Drain || v == Stop }

// Node is a node to restart.
type Node struct {
	ID    string `json:"id"`
	Admin string `json:"admin"` // URL of its admin port
	// Boot identifies the process to stop: each process of a node reports a different boot id. Boot
	// is "" until it is recorded, which happens before the stop is requested.
	Boot string `json:"boot,omitempty"`
	// First makes New put the node before the others (see admin.Status.RestartsFirst).
	First bool `json:"-"`
}

// Step is one action on one node, such as draining or stopping it.
type Step struct {
	Node string `json:"node"`
	Do   Verb   `json:"do"`
	Done bool   `json:"done,omitempty"`
}

// Plan is a rollout and its progress. Steps are executed in order.
type Plan struct {
	// Command is the shell command that starts a node, with {id} in place of the node's id. It must
	// return once the node is started, without waiting for it to exit. If empty, a supervisor or
	// operator starts the nodes.
	Command string `json:"command,omitempty"`
	Nodes   []Node `json:"nodes"`
	Steps   []Step `json:"steps"`
}

// New plans a rollout over the nodes, in the order of their ids, beginning with those that are
// marked First.
func New(nodes []Node, command string) Plan {
	p := Plan{Command: command, Nodes: slices.Clone(nodes)}
	slices.SortFunc(p.Nodes, func(a, b Node) int {
		switch {
		case a.First == b.First:
			return membership.CompareIDs(a.ID, b.ID)
		case a.First:
			return -1
		}
		return 1
	})
	for _, n := range p.Nodes {
		for _, v := range verbs() {
			p.Steps = append(p.Steps, Step{Node: n.ID, Do: v})
		}
	}
	return p
}

// Next returns the index of the first step that is not done, or -1 if all are done.
func (p Plan) Next() int {
	return slices.IndexFunc(p.Steps, func(s Step) bool { return !s.Done })
}

// node returns the node with this id. A valid plan contains the node of every step.
func (p Plan) node(id string) *Node {
	return &p.Nodes[slices.IndexFunc(p.Nodes, func(n Node) bool { return n.ID == id })]
}

func (p Plan) valid() bool {
	return len(p.Nodes) > 0 && !slices.ContainsFunc(p.Steps, func(s Step) bool {
		return !slices.Contains(verbs(), s.Do) ||
			!slices.ContainsFunc(p.Nodes, func(n Node) bool { return n.ID == s.Node })
	})
}

// format is the version of the file (docs/internals/formats/control.md).
const format = 1

// maxFile is the size in bytes of the largest plan that is read.
const maxFile = 1 << 20

// ErrFile is returned for a file that is not a valid plan in the supported format.
var ErrFile = errors.New("not a rollout plan of this version")

// ErrEmpty is returned for an empty file. It wraps ErrFile.
var ErrEmpty = fmt.Errorf("%w: the file is empty", ErrFile)

type encoded struct {
	Format int `json:"format"`
	Plan
}

// Encode returns the content of the plan's file.
func (p Plan) Encode() ([]byte, error) {
	text, err := json.MarshalIndent(encoded{format, p}, "", "  ")
	return append(text, '\n'), err
}

// File is a plan file that this process has locked.
type File struct {
	fs   vfs.FS
	path string
	lock io.Closer
}

// Open locks the plan file, which need not exist yet. The error wraps vfs.ErrLocked if another
// process is executing the plan.
func Open(fs vfs.FS, path string) (*File, error) {
	lock, err := fs.Lock(path + ".lock")
	if err != nil {
		return nil, fmt.Errorf("another process runs the plan %s: %w", path, err)
	}
	return &File{fs, path, lock}, nil
}

// Close releases the lock.
func (f *File) Close() error { return f.lock.Close() }

// Save replaces the file atomically: after a crash it holds either the old plan or the new one.
func (f *File) Save(p Plan) error {
	text, err := p.Encode()
	if err != nil {
		return err
	}
	if err := vfs.ReplaceFile(f.fs, f.path, text); err != nil {
		return fmt.Errorf("save plan: %w", err)
	}
	return nil
}

// Read returns the plan in a file. It takes no lock, so it works while another process executes the
// plan.
func Read(fs vfs.FS, path string) (Plan, error) {
	text, err := vfs.ReadFile(fs, path, maxFile)
	if err == nil && len(bytes.TrimSpace(text)) == 0 {
		return Plan{}, fmt.Errorf("%s: %w", path, ErrEmpty)
	}
	if errors.Is(err, vfs.ErrTooLarge) {
		return Plan{}, errors.Join(ErrFile, err)
	}
	if err != nil {
		return Plan{}, err
	}
	var e encoded
	if err := json.Unmarshal(text, &e); err != nil || e.Format != format || !e.valid() {
		return Plan{}, fmt.Errorf("%s: %w", path, errors.Join(ErrFile, err))
	}
	return e.Plan, nil
}
