package datadir

import (
	"errors"
	"math/rand/v2"
	"path"
	"strings"
	"testing"

	"ursula/core/base/feature"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// machine is a disk with a directory on which processes start.
type machine struct {
	*testing.T
	disk *faultfs.FS
	d    *Directory
}

func newMachine(t *testing.T) *machine {
	m := &machine{T: t, disk: faultfs.New()}
	m.d = begunIn(t, m.disk)
	m.check(vfs.ReplaceFile(m.disk, path.Join(JournalPath("data"), "1.seg"), nil))
	m.check(m.d.RecordFeatureVersion(feature.Newest))
	return m
}

func (m *machine) check(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *machine) start() {
	m.Helper()
	var err error
	m.d, err = claimIn(m.disk, "data")
	m.check(err)
	m.check(m.d.BeginRun())
}

func (m *machine) stop()     { m.check(m.d.Close()) }
func (m *machine) kill()     { m.disk = m.disk.KillClone() }
func (m *machine) cutPower() { m.disk = m.disk.CrashClone(rand.New(rand.NewPCG(1, 1))) }

// copyRun returns a function that writes the present runFile over the one of its time, as cp does.
func (m *machine) copyRun() (putBack func()) {
	content, err := m.d.Load(runFile)
	m.check(err)
	return func() {
		f, err := m.disk.Create("data/" + runFile)
		m.check(err)
		_, err = f.WriteAt(content, 0)
		m.check(errors.Join(err, f.Close()))
	}
}

func TestWhichStartsAreSuspect(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*machine)
		want   string
	}{
		"restart":           {func(m *machine) { m.stop() }, ""},
		"kill":              {func(m *machine) { m.kill() }, ""},
		"reboot":            {func(m *machine) { m.stop(); m.cutPower() }, ""},
		"kill after writes": {func(m *machine) { m.check(m.d.RefreshRun(nil)); m.kill() }, ""},
		"full disk":         {func(m *machine) { m.disk.SetFree(0); m.stop(); m.start(); m.stop(); m.cutPower() }, ""},
		"power cut":         {func(m *machine) { m.cutPower() }, "did not stop cleanly"},
		"power cut on a full disk": {func(m *machine) {
			m.stop()
			m.disk.SetFree(0)
			m.start()
			m.cutPower()
		}, "did not stop cleanly"},
		"copy of a stopped node": {func(m *machine) {
			m.stop()
			putBack := m.copyRun()
			m.start()
			m.stop()
			putBack()
		}, "a copy"},
		"copy of a node that was killed later": {func(m *machine) {
			putBack := m.copyRun()
			m.check(m.d.RefreshRun(nil))
			m.kill()
			putBack()
		}, "a copy"},
		"no run.json":     {func(m *machine) { m.stop(); m.check(m.disk.Remove("data/" + runFile)) }, "is missing"},
		"missing segment": {func(m *machine) { m.stop(); m.removeSegment() }, "segment"},
		"torn journal":    {func(m *machine) { m.check(m.d.Suspect("torn")); m.kill() }, "before it had recovered"},
		"stop before the recovery": {func(m *machine) {
			m.cutPower()
			m.start()
			m.check(m.d.RefreshRun(nil))
			m.stop()
		}, "before it had recovered"},
		"kill after the recovery": {func(m *machine) {
			m.cutPower()
			m.start()
			m.check(m.d.ClearSuspicion())
			m.kill()
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			c.before(m)
			m.start()
			if got := m.d.Suspicion(); !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("the suspicion is %q, want %q", got, c.want)
			}
		})
	}
}

func (m *machine) removeSegment() { m.check(m.disk.Remove(path.Join(JournalPath("data"), "1.seg"))) }

func TestAnUpgradeIsNotSuspect(t *testing.T) {
	m := &machine{T: t, disk: faultfs.New()}
	m.d = begunIn(t, m.disk)
	m.check(m.d.RecordFeatureVersion(feature.Renewal - 1))
	m.kill()
	for range 2 { // a member records the version before it opens its groups
		d, err := claimIn(m.disk, "data")
		m.check(err)
		if why := d.Suspicion(); why != "" {
			t.Fatalf("the suspicion is %q, want none", why)
		}
		m.check(d.RecordFeatureVersion(feature.Renewal))
		m.kill()
	}
}

// anonymous is a file system that tells neither copies nor mounts.
type anonymous struct{ vfs.FS }

func (anonymous) Identify(string) (string, error) { return "", nil }
func (anonymous) Mount(string) (string, error)    { return "", nil }

func TestAFileSystemThatCannotTellIsSuspectOnlyAfterACrash(t *testing.T) {
	for _, stops := range []bool{true, false} {
		m := &machine{T: t, disk: faultfs.New()}
		m.d = begunIn(t, anonymous{m.disk})
		m.check(m.d.BeginRun())
		if stops {
			m.stop()
		}
		d, err := claimIn(anonymous{m.disk.KillClone()}, "data")
		m.check(err)
		if why := d.Suspicion(); (why == "") != stops {
			t.Errorf("stopped: %t; the suspicion is %q", stops, why)
		}
	}
}
