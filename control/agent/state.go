package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"ursula/control/rollout"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// Files in the agent's directory.
const (
	stateFile = "state.json"
	planFile  = "rollout.json"
)

// state is what the agent remembers of what it has done to this machine. Without it the
// process is started anew.
type state struct {
	Fetched   string  `json:"fetched"`
	Installed Release `json:"installed"`
	Running   Release `json:"running"`
}

func (a *Agent) load() error {
	if err := a.FS.MkdirAll(a.State); err != nil {
		return fmt.Errorf("agent: %w", err)
	}
	text, err := vfs.ReadFile(a.FS, path.Join(a.State, stateFile), maxObject)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, &a.state)
	}
	if err != nil {
		return fmt.Errorf("agent: %s: %w", stateFile, err)
	}
	return nil
}

// remember changes the state, durably.
func (a *Agent) remember(change func(*state)) error {
	next := a.state
	change(&next)
	if next == a.state {
		return nil
	}
	text, err := json.MarshalIndent(next, "", "  ")
	if err == nil {
		err = vfs.ReplaceFile(a.FS, path.Join(a.State, stateFile), append(text, '\n'))
	}
	if err == nil {
		a.state = next
	}
	return err
}

// plan returns the plan that is under way for this node.
func (a *Agent) plan() (p rollout.Plan, unfinished bool, err error) {
	p, err = rollout.Read(a.FS, path.Join(a.State, planFile))
	if errors.Is(err, fs.ErrNotExist) {
		return p, false, nil
	}
	return p, err == nil && p.Next() >= 0, err
}

// observed is the lease as this agent saw it. Its age is measured by the agent's own clock.
type observed struct {
	version objstore.Version
	since   time.Time
}
