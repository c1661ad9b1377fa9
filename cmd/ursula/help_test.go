package main

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ursula/cmd/ursula/config"
)

// settingsCommands returns the commands that take a server's settings.
func settingsCommands(parent *cobra.Command) (found []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.Flags().Lookup("config") != nil {
			found = append(found, cmd)
		}
		found = append(found, settingsCommands(cmd)...)
	}
	return found
}

func TestHelpListsEveryFlagInAGroup(t *testing.T) {
	commands := settingsCommands(newRoot())
	if len(commands) < 3 {
		t.Fatalf("only %d commands take settings", len(commands))
	}
	for _, cmd := range commands {
		_, help, _ := ursula(t, append(strings.Fields(cmd.CommandPath())[1:], "--help")...)
		if _, other, found := strings.Cut(help, "\nOther:\n"); found {
			t.Errorf("%s: these flags need a group in config/keys.go:\n%s", cmd.CommandPath(), other)
		}
		example, flags, found := strings.Cut(help, "\nBasics:\n")
		if !found || !strings.HasPrefix(strings.TrimSpace(flags), "--listen ") || !strings.Contains(example, "\n  "+cmd.CommandPath()+" --") {
			t.Errorf("%s: the help does not begin with an example and the basic flags:\n%s", cmd.CommandPath(), help)
		}
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			want := 1
			if flag.Hidden {
				want = 0
			}
			if got := len(regexp.MustCompile(`(?m)^ +--`+flag.Name+` `).FindAllString(flags, -1)); got != want {
				t.Errorf("%s: --%s is listed %d times, want %d", cmd.CommandPath(), flag.Name, got, want)
			}
		})
	}
}

func TestHelpKeepsAFlagWithoutAGroup(t *testing.T) {
	flags := newServeCommand(nil).Flags()
	flags.Bool("stray", false, "")
	if _, other, _ := strings.Cut(config.FlagUsages(flags), "\nOther:\n"); strings.TrimSpace(other) != "--stray[=true|false]" {
		t.Errorf("under Other: %q", other)
	}
}

func TestExamplesInTheHelpAreValidSettings(t *testing.T) {
	for _, cmd := range settingsCommands(newRoot()) {
		for line := range strings.Lines(strings.ReplaceAll(cmd.Example, "\\\n", "")) {
			line, _, _ = strings.Cut(line, ">")
			args, found := strings.CutPrefix(strings.TrimSpace(line), cmd.CommandPath())
			if !found {
				continue
			}
			fresh, _, err := newRoot().Find(strings.Fields(cmd.CommandPath())[1:])
			if err == nil {
				err = fresh.ParseFlags(strings.Fields(args))
			}
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			if loaded, err := config.Load(fresh.Flags()); err != nil || len(loaded.Warnings) > 0 {
				t.Errorf("%s: error %v, warnings %q", line, err, loaded.Warnings)
			}
		}
	}
}

func TestHiddenFlagKeepsWorking(t *testing.T) {
	if _, help, _ := ursula(t, "serve", "--help"); strings.Contains(help, "clock-offset") {
		t.Error("the help lists --clock-offset")
	}
	var got time.Duration
	_, err := tryServe(t, func(_ context.Context, cfg config.Config, _ *slog.Logger) error {
		got = cfg.ClockOffset
		return nil
	}, "--clock-offset=72h")
	if err != nil || got != 72*time.Hour {
		t.Errorf("offset %v, error %v", got, err)
	}
}

// The tests of package benchcmd also run these commands.
func TestHiddenCommandsKeepWorking(t *testing.T) {
	_, help, _ := ursula(t, "bench", "--help")
	for _, name := range []string{"bare", "datasync", "goals", "ready"} {
		if strings.Contains(help, "\n  "+name+" ") {
			t.Errorf("the help lists bench %s", name)
		}
		if code, out, _ := ursula(t, "bench", name, "--help"); code != exitOK || !strings.Contains(out, "ursula bench "+name+" ") {
			t.Errorf("bench %s --help: exit %d, printed %q", name, code, out)
		}
	}
}
