// Command hunt searches for faults with new seeds, for a given time. `make hunt` runs it in the
// root of the module.
//
// It takes its steps in turn, and passes over those that would not end in the remaining time. It
// interrupts no step, so it takes longer on a slow machine. When a step fails, it keeps the
// log in bin/hunt, prints the commands that repeat the failure, and goes on with the other steps.
package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

func main() {
	duration := flag.Duration("for", time.Hour, "how long to hunt")
	pattern := flag.String("steps", "", "a regular expression that selects steps by name")
	flag.Parse()
	if err := run(*duration, *pattern); err != nil {
		fmt.Fprintln(os.Stderr, "hunt:", err)
		os.Exit(1)
	}
}

func run(duration time.Duration, pattern string) error {
	selected, err := selectSteps(steps(), pattern, duration)
	if err != nil {
		return err
	}
	h := hunt{steps: selected, logDir: "bin/hunt", out: os.Stdout, execute: executeInShell}
	return h.run(duration)
}

// selectSteps returns the steps that match a pattern and fit into a duration.
func selectSteps(all []step, pattern string, duration time.Duration) ([]step, error) {
	names, err := regexp.Compile(pattern)
	if err != nil {
		return nil, err
	}
	selected := slices.DeleteFunc(slices.Clone(all), func(s step) bool {
		return !names.MatchString(s.name) || s.expected > duration
	})
	if len(selected) > 0 {
		return selected, nil
	}
	var list strings.Builder
	for _, s := range all {
		fmt.Fprintf(&list, "\n  %-13s %3.0f min", s.name, s.expected.Minutes())
	}
	return nil, fmt.Errorf("no step matches %q and fits into %v. The steps are:%s", pattern, duration, list.String())
}
