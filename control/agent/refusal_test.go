package agent

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// checkedFiles counts checks, and has no method that installs anything.
type checkedFiles struct {
	Files
	result error
	checks int
}

func (f *checkedFiles) Check(context.Context, string, Settings) error {
	f.checks++
	return f.result
}

func TestWhatIsRefused(t *testing.T) {
	addSecret := func(v *View) { v.Wanted.Secret, v.Settings["cluster-cert"] = "ca", "node.crt" }
	for name, row := range map[string]struct {
		change func(*View)
		want   string
	}{
		"nothing changes":     {func(*View) {}, ""},
		"another program":     {(*View).upgrade, "needs a policy"},
		"other settings":      {func(v *View) { v.Settings["auth"] = "jwt" }, "needs a policy"},
		"a new node":          {func(v *View) { *v = newcomer() }, ""},
		"a secret is added":   {addSecret, "refuse each other"},
		"a secret is removed": {func(v *View) { v.InstalledTLS, v.Installed.Settings = true, "others" }, "refuse each other"},
		"a secret is added, and the state was deleted": {func(v *View) { addSecret(v); v.Installed = Release{} }, ""},
	} {
		a, v := &Agent{Files: &checkedFiles{result: errors.New("needs a policy")}}, settled()
		row.change(&v)
		if got := a.refusal(t.Context(), v); !strings.Contains(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

func TestOnlyAFailedCheckIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files, v := &checkedFiles{result: errors.New("no such file")}, settled()
		a := &Agent{Files: files}
		v.upgrade()
		require := func(refused bool, checks int) {
			t.Helper()
			if got := a.refusal(t.Context(), v); (got != "") != refused || files.checks != checks {
				t.Errorf("got %q after %d checks, want %d", got, files.checks, checks)
			}
		}
		require(true, 1)
		files.result = nil
		require(true, 1)
		time.Sleep(2 * checkPause)
		require(false, 2)
		time.Sleep(2 * checkPause)
		require(false, 2)
		v.Settings["groups"] = "6"
		require(false, 3)
	})
}

// The agent was killed after it had installed a release, and a refused one is wanted by now.
func TestRefusedSettingsAreNeverInstalled(t *testing.T) {
	a, v := &Agent{Files: new(checkedFiles)}, settled()
	v.Settings["auth"], v.Refusal, v.Running = "jwt", "no", Release{}
	if err := a.replaceFiles(v, v.release()); err != nil || v.release() != v.Installed {
		t.Errorf("the release is %v: %v", v.release(), err)
	}
}

func TestARecoveryFoundsNoClusterWithoutASecret(t *testing.T) {
	v := newcomer()
	v.Identity = ClusterIdentity{}
	if err := (Request{Empty: true}).check(v); !errors.Is(err, errNoSecret) {
		t.Errorf("got %v, want %v", err, errNoSecret)
	}
}
