package storecmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spf13/cobra"

	"ursula/core/node/datadir"
	"ursula/core/storage/vfs"
)

func TestACopyNeedsAPurpose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir, store := startWithStore(t)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		empty := t.TempDir()
		to, into := "dir:"+filepath.Join(empty, "store"), filepath.Join(empty, "data")
		for _, c := range []struct {
			flags []string
			want  string
		}{
			{[]string{"--to", to}, "needs --drill or --promote"},
			{[]string{"--to", to, "--drill", "--promote"}, "exclude each other"},
			{[]string{"--drill"}, "must not take over"},
			{[]string{"--to", store.URL, "--drill"}, "must not take over"},
		} {
			for cmd, args := range map[*cobra.Command][]string{
				NewRestore(): {"--from", store.URL, "--data", into},
				NewRecover(): {"--data", dir, "--into", into},
			} {
				if _, err := run(t, cmd, append(args, c.flags...)...); err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("%s %v: %v; want %q", cmd.Name(), c.flags, err, c.want)
				}
			}
		}
		if created, err := os.ReadDir(empty); err != nil || len(created) > 0 || epochOf(t, store) != 1 {
			t.Errorf("a refused command has taken the store over, or created %v: %v", created, err)
		}
	})
}

func TestADrillLastsUntilItIsPromoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, original, _ := startWithStore(t)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		check := func(dir string, want bool) {
			t.Helper()
			if got, err := datadir.IsDrill(vfs.OS{}, dir); err != nil || got != want {
				t.Errorf("a drill: %v, %v; want %v", got, err, want)
			}
		}
		recovered := func(from string, drill bool, flags ...string) string {
			t.Helper()
			into := filepath.Join(t.TempDir(), "data")
			if _, err := run(t, NewRecover(), append(flags, "--data", from, "--into", into)...); err != nil {
				t.Fatal(err)
			}
			check(into, drill)
			return into
		}
		recovered(original, false, "--to", "dir:"+t.TempDir(), "--promote")
		recovered(original, true, "--no-store", "--drill")
		drill := recovered(original, true, "--to", "dir:"+t.TempDir(), "--drill")
		recovered(drill, false, "--no-store", "--promote")
		recovered(drill, true, "--no-store")

		if _, err := run(t, NewPromote(), "--data", drill); err != nil {
			t.Fatal(err)
		}
		check(drill, false)
		for _, dir := range []string{drill, original, filepath.Join(t.TempDir(), "typo")} {
			if _, err := run(t, NewPromote(), "--data", dir); err == nil || !strings.Contains(err.Error(), "not the data directory of a drill") {
				t.Errorf("%s: %v", dir, err)
			}
		}
	})
}
