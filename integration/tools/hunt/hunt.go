package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A hunt runs steps, and collects their failures.
type hunt struct {
	steps   []step
	logDir  string
	out     io.Writer
	execute func(command string, log *os.File) error

	seed  int64    // seed of the last step
	finds []string // report of each failed step
}

// run repeats the steps until none fits into what is left of the duration. A step that has failed
// is not repeated: if it cannot even be built, it would fail thousands of times.
func (h *hunt) run(duration time.Duration) error {
	if err := os.MkdirAll(h.logDir, 0o755); err != nil {
		return err
	}
	deadline, remaining := time.Now().Add(duration), duration
	for queue := slices.Clone(h.steps); len(queue) > 0; queue = queue[1:] {
		s := queue[0]
		if s.expected > remaining {
			continue
		}
		passed, err := h.runStep(s)
		if err != nil {
			return err
		}
		if passed {
			queue = append(queue, s)
		}
		remaining = time.Until(deadline)
	}
	if len(h.finds) > 0 {
		return fmt.Errorf("failed steps: %d\n%s", len(h.finds), strings.Join(h.finds, ""))
	}
	fmt.Fprintln(h.out, "The hunt has found nothing.")
	return nil
}

// runStep records a failure of the step as a find. An error means that the hunt cannot go on.
func (h *hunt) runStep(s step) (passed bool, err error) {
	h.seed = max(h.seed+1, time.Now().Unix())
	seed := strconv.FormatInt(h.seed, 10)
	command := os.Expand(s.command, func(string) string { return seed })
	log, err := os.Create(filepath.Join(h.logDir, s.name+"-"+seed+".log"))
	if err != nil {
		return false, err
	}
	defer log.Close()

	fmt.Fprintf(h.out, "%s  %s\n", time.Now().Format(time.TimeOnly), command)
	if h.execute(command, log) == nil {
		return true, os.Remove(log.Name())
	}
	output, err := os.ReadFile(log.Name())
	if err != nil {
		return false, err
	}
	var find strings.Builder
	fmt.Fprintf(&find, "FAIL %s, see %s\n", s.name, log.Name())
	for _, rerun := range reruns(string(output), command) {
		find.WriteString("    " + rerun + "\n")
	}
	fmt.Fprint(h.out, find.String())
	h.finds = append(h.finds, find.String())
	return false, nil
}

// rerunLine is how the simulations and fuzz.sh name the command for a single failed seed or input.
var rerunLine = regexp.MustCompile(`(?m)^\s*rerun: (.+)$`)

// reruns returns the commands that repeat the failures in a step's output. Without a narrower one,
// that is the step's own command.
func reruns(output, command string) (commands []string) {
	for _, found := range rerunLine.FindAllStringSubmatch(output, -1) {
		if !slices.Contains(commands, found[1]) {
			commands = append(commands, found[1])
		}
	}
	if len(commands) == 0 {
		return []string{command}
	}
	return commands
}

func executeInShell(command string, log *os.File) error {
	shell := exec.Command("bash", "-c", command)
	shell.Stdout, shell.Stderr = log, log
	return shell.Run()
}
