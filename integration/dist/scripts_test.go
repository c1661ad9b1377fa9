package dist_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// TestLocalServersIgnoreTheUsersSettings runs the scripts of make cluster and make example-NAME
// below a path with a space, for a user who operates a real cluster from behind a proxy.
func TestLocalServersIgnoreTheUsersSettings(t *testing.T) {
	for command, want := range map[string]string{
		"docs/examples/run.sh job":                            "URSULA_LISTEN=chosen",
		`integration/tools/playground.sh "$PWD/bin/ursula" 2`: `My\ Projects/bin/ursula ctl cluster status`,
	} {
		tree := filepath.Join(t.TempDir(), "My Projects")
		shell(t, harness.Path(t), `mkdir -p "$1/bin"; cp --parents docs/examples/run.sh integration/tools/playground.sh "$1"`, tree)
		for name, text := range map[string]string{
			"ursula": `env >"$TREE/$$"; mv "$TREE/$$" "$TREE/settings"; until [[ -e $TREE/asked ]]; do sleep 0.01; done`,
			"curl": `[[ $1 == -q && ($no_proxy == '*' || $* == *'--noproxy *'*) ]] || echo "curl takes the real settings" >&2
				[[ -e $TREE/settings ]]`,
			"node": `touch "$TREE/asked"`,
			// cat prints the cluster's instructions.
			"cat": `touch "$TREE/asked"; PATH=${PATH#*:} exec cat "$@"`,
		} {
			if err := os.WriteFile(filepath.Join(tree, "bin", name), []byte("#!/bin/bash\n"+text+"\n"), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		out := shell(t, tree, `mkdir -p other/docs/examples
			env -i TREE="$PWD" PATH="$PWD/bin:$PATH" CDPATH="$PWD/other" URSULA_LISTEN=chosen \
			    URSULA_COLD=the-real-store OTEL_SERVICE_NAME=the-real-name `+command+` 2>&1
			cat settings`)
		if strings.Contains(out, "the-real") || strings.Contains(out, "the real") || !strings.Contains(out, want) {
			t.Errorf("%s: want %q, and none of the user's settings:\n%s", command, want, out)
		}
	}
}
