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

// The verbs, in the order in which each node gets them.
const (
	Verify  Verb = "verify"   // all members answer and have caught up
	Drain   Verb = "drain"    // the node leads nothing
	Stop    Verb = "stop"     // its process has ended
	Start   Verb = "start"    // another process answers
	CatchUp Verb = "catch up" // it has what it missed
	Undrain Verb = "undrain"  // it may lead again
)

func verbs() []Verb { return []Verb{Verify, Drain, Stop, Start, CatchUp, Undrain} }

// Node is a node that is to get a new process.
type Node struct {
	ID    string `json:"id"`
	Admin string `json:"admin"` // URL of its admin port
	// Boot names the process that is to end; it is noted before that is asked to.
	Boot string `json:"boot,omitempty"`
}

// Step is one step of one node.
type Step struct {
	Node string `json:"node"`
	Do   Verb   `json:"do"`
	Done bool   `json:"done,omitempty"`
}

// Plan is a rollout and how far it is. Steps are done in their order.
type Plan struct {
	// Command starts a node by the shell, with {id} for its id; it returns when the
	// node is started, not when it ends. Empty: somebody else starts nodes.
	Command string `json:"command,omitempty"`
	Nodes   []Node `json:"nodes"`
	Steps   []Step `json:"steps"`
}

// New plans a rollout over the nodes, in the order of their ids.
func New(nodes []Node, command string) Plan {
	p := Plan{Command: command, Nodes: slices.Clone(nodes)}
	slices.SortFunc(p.Nodes, func(a, b Node) int { return membership.CompareIDs(a.ID, b.ID) })
	for _, n := range p.Nodes {
		for _, v := range verbs() {
			p.Steps = append(p.Steps, Step{Node: n.ID, Do: v})
		}
	}
	return p
}

// Next returns the index of the first step that is not done, -1 after the last.
func (p Plan) Next() int {
	return slices.IndexFunc(p.Steps, func(s Step) bool { return !s.Done })
}

// node returns the node with this id; valid plans have it.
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

// ErrFile says that a file is not a plan of this version.
var ErrFile = errors.New("not a rollout plan of this version")

// ErrEmpty is the ErrFile of an empty file.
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

// File is a plan's file that nobody else carries out.
type File struct {
	fs   vfs.FS
	path string
	lock io.Closer
}

// Open takes the file for this process. The error wraps vfs.ErrLocked when another
// one carries the plan out. The file itself need not exist.
func Open(fs vfs.FS, path string) (*File, error) {
	lock, err := fs.Lock(path + ".lock")
	if err != nil {
		return nil, fmt.Errorf("another process runs the plan %s: %w", path, err)
	}
	return &File{fs, path, lock}, nil
}

// Close gives the file back.
func (f *File) Close() error { return f.lock.Close() }

// Save replaces the file: after a crash it holds the plan as it was or as it is.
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

// Read returns the plan in a file, also while another process carries it out.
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
