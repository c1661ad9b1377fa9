package exact

import (
	"fmt"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
)

// Rerun returns two lines for the report of a failure: the commit, and the command that runs this
// test binary's package with args, from the root of the repository. Call it outside the bubble.
func Rerun(args []string) string {
	command, pkg := "go test -tags invariants -count=10", "."
	if Enabled {
		command = "go run ./integration/sim/exact/gotest"
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		pkg += strings.TrimSuffix(strings.TrimPrefix(info.Path, "ursula"), ".test")
	}
	return fmt.Sprintf("commit: %s\nrerun: %s %s %s", Commit(), command, pkg, Quote(args))
}

// Commit names the checkout and the toolchain. A seed replays only with the same ones.
func Commit() string {
	commit, err := exec.Command("git", "describe", "--always", "--exclude=*", "--abbrev=12", "--dirty= with changes").Output()
	if err != nil {
		commit = []byte("unknown")
	}
	return fmt.Sprintf("%s, %s %s/%s", strings.TrimSpace(string(commit)), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// Quote returns args as words of a shell.
func Quote(args []string) string {
	var words []string
	for _, arg := range args {
		words = append(words, "'"+strings.ReplaceAll(arg, "'", `'\''`)+"'")
	}
	return strings.Join(words, " ")
}
