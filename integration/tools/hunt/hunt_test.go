package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestStepsRepeatWithNewSeedsWhileTheyFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var commands []string
		h := hunt{
			steps:  []step{{"short", time.Minute, "1m ${SEED}0"}, {"long", 3 * time.Minute, "3m $SEED"}},
			logDir: t.TempDir(),
			out:    io.Discard,
			execute: func(command string, _ *os.File) error {
				commands = append(commands, command)
				duration, err := time.ParseDuration(strings.Fields(command)[0])
				time.Sleep(duration)
				return err
			},
		}
		if err := h.run(7 * time.Minute); err != nil {
			t.Fatal(err)
		}
		// A bubble begins at 946684800.
		want := []string{"1m 9466848000", "3m 946684860", "1m 9466850400", "1m 9466851000", "1m 9466851600"}
		if !slices.Equal(commands, want) {
			t.Errorf("the hunt ran %q, want %q", commands, want)
		}
		if logs, err := os.ReadDir(h.logDir); err != nil || len(logs) > 0 {
			t.Errorf("steps that passed have left %v, %v", logs, err)
		}
	})
}

func TestAFindNamesItsCommandsAndKeepsItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := hunt{
			steps:  []step{{"plain", time.Minute, "make plain SEED=$SEED"}, {"sim", time.Minute, "make sim"}},
			logDir: t.TempDir(),
			out:    io.Discard,
			execute: func(command string, log *os.File) error {
				if command == "make sim" {
					_, _ = log.WriteString("seed 7 failed\n    rerun: play 7\nrerun: play 7\nrerun: play 9\n")
				}
				return errors.New("exit status 2")
			},
		}
		err := h.run(time.Hour)
		plain, sim := filepath.Join(h.logDir, "plain-946684800.log"), filepath.Join(h.logDir, "sim-946684801.log")
		want := "failed steps: 2\n" +
			"FAIL plain, see " + plain + "\n    make plain SEED=946684800\n" +
			"FAIL sim, see " + sim + "\n    play 7\n    play 9\n"
		if err == nil || err.Error() != want {
			t.Errorf("the hunt ends with\n%v\nwant\n%s", err, want)
		}
		if _, err := os.Stat(sim); err != nil {
			t.Error(err)
		}
	})
}

func TestASelectionWithoutStepsIsRefused(t *testing.T) {
	for pattern, duration := range map[string]time.Duration{"nothing": time.Hour, "memory": time.Minute, "(": time.Hour, "": 0} {
		if selected, err := selectSteps(steps(), pattern, duration); err == nil {
			t.Errorf("%q for %v selects %v", pattern, duration, selected)
		}
	}
}
