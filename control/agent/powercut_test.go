package agent

import (
	"errors"
	"math/rand/v2"
	"path"
	"testing"

	"ursula/control/agent/datadir"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// Each case changes a file on a new machine. A power cut must not undo that.
func TestTheAgentsFilesSurviveAPowerCut(t *testing.T) {
	state, data := "/var/lib/agent", path.Join(t.TempDir(), "data") // Install also uses package os
	for name, test := range map[string]struct {
		do     func(*Agent) error
		file   string
		exists bool
	}{
		"the state": {func(a *Agent) error {
			return errors.Join(a.load(), a.updateState(installSomething))
		}, path.Join(state, stateFile), true},
		"a dropped plan": {func(a *Agent) error {
			return errors.Join(vfs.MakeDir(a.FS, state), vfs.ReplaceFile(a.FS, path.Join(state, planFile), nil), a.dropPlan())
		}, path.Join(state, planFile), false},
		"the progress of a recovery": {func(a *Agent) error {
			return a.Data.Save(datadir.Journal{Stage: datadir.Building, Aside: "old"})
		}, path.Join(data, "recovery.json"), true},
		"what a killed recovery has moved in": {func(a *Agent) error {
			return errors.Join(vfs.MakeDir(a.FS, a.Data.Scratch()), a.FS.MkdirAll(path.Join(data, "journal")), a.Data.Install())
		}, path.Join(data, "journal"), true},
	} {
		t.Run(name, func(t *testing.T) {
			disk := faultfs.New()
			if err := test.do(&Agent{FS: disk, State: state, Data: datadir.Dir{FS: disk, Path: data}}); err != nil {
				t.Fatal(err)
			}
			for seed := range uint64(20) {
				if _, err := disk.CrashClone(rand.New(rand.NewPCG(seed, 0))).Stat(test.file); (err == nil) != test.exists {
					t.Fatalf("%s after a power cut: %v", test.file, err)
				}
			}
		})
	}
}

func installSomething(s *state) { s.Installed.Program = "new" }
