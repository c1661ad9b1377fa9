package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"ursula/control/agent"
)

// exitUsage is the exit status for an unknown command.
const exitUsage = 2

// Check implements agent.Files. The program gets the agent's environment, which may have
// credentials for AWS, and the service's working directory.
func (f *Files) Check(ctx context.Context, sha256 string, s agent.Settings) error {
	if _, err := environment(s); err != nil {
		return err
	}
	program := f.Program
	if sha256 != "" && !hasSum(f.Program, sha256) {
		program = f.Fetched
	}
	program, err := filepath.Abs(program)
	if err != nil {
		return err
	}
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, variablePrefix) })
	for key, value := range s {
		env = append(env, variable(key)+"="+value)
	}
	try := func(args ...string) error {
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Env, cmd.Dir = env, s["data"]
		_, err := cmd.Output()
		return err
	}
	err = try("config", "check", "serve")
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitUsage {
		err = try("config", "print") // a rollback to a release that can only validate the settings
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Errorf("%w: %.2000s", err, withoutWarnings(string(exit.Stderr)))
	}
	return err
}

// withoutWarnings drops the log records of a check, whose times would make each failure a new one.
func withoutWarnings(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	return strings.Join(slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "time=") }), "; ")
}
