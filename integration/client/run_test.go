package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// longestSilence is how long a program may print nothing before it counts as hung. A suite's total
// time has no limit of its own, because it depends on the run's size and on the machine's load.
const longestSilence = 10 * time.Minute

// runIn returns the output of a program that must succeed.
func runIn(t *testing.T, dir string, env []string, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	if last, ok := t.Deadline(); ok {
		const margin = 15 * time.Second // to show the output
		defer time.AfterFunc(time.Until(last)-margin, func() { cancel(context.DeadlineExceeded) }).Stop()
	}
	output := &watchedOutput{silence: time.AfterFunc(longestSilence, func() { cancel(fmt.Errorf("no output for %v", longestSilence)) })}
	defer output.silence.Stop()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = dir, append(os.Environ(), env...), 10*time.Second
	cmd.Stdout, cmd.Stderr = output, output
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, errors.Join(err, context.Cause(ctx)), &output.text)
	}
	return output.text.String()
}

// watchedOutput collects a program's output, and restarts a timer at each write.
type watchedOutput struct {
	text    strings.Builder
	silence *time.Timer
}

func (o *watchedOutput) Write(p []byte) (int, error) {
	o.silence.Reset(longestSilence)
	return o.text.Write(p)
}
