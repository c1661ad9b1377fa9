package agentcmd

import (
	"io"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestRecoverRefusesBadArguments(t *testing.T) {
	for args, want := range map[string]string{
		"":                          "start an agent of this release",
		"--backup=":                 "--backup is empty",
		"--from=":                   "--from is empty",
		"--from=bucket":             "is not a store",
		"--empty --backup=b":        "--empty and --backup exclude each other",
		"--backup=b --also=/a":      "--backup and --also exclude each other",
		"--cancel --force":          "--cancel and --force exclude each other",
		"--from=dir:/a --prefer=/b": "--from and --prefer exclude each other",
		"now":                       "unknown command",
	} {
		cmd := New()
		cmd.SetArgs(append([]string{"recover", "--state", t.TempDir()}, strings.Fields(args)...))
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", args, err, want)
		}
	}
}
