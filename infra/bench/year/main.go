// Command year is the client behind year.sh and forks.sh in integration/bench. It is not released,
// so its flags may change.
//
//	year load TARGET FLAGS    writes streams, and prints a line for each: its path, and the SHA-256 of what was acknowledged
//	year verify TARGET        reads the streams of such lines on standard input, and fails if one differs
//	year job TARGET           adds a job to the subscription "workers", claims it and acknowledges it
//	year forks TARGET FLAGS   creates, reads or deletes many forks of a few sources
//	year goals DIRECTORY      prints the reports in a directory against their goals
//
// TARGET is as for `ursula bench compare`. Requests are repeated at the next node until they
// succeed, so nodes may be killed meanwhile.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"ursula/infra/bench"
	"ursula/infra/bench/goals"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	usage := errors.New("usage: year load TARGET FLAGS | verify TARGET | job TARGET | forks TARGET FLAGS | goals DIRECTORY")
	if len(args) < 2 {
		return usage
	}
	if args[0] == "goals" {
		runs, err := goals.Load(args[1])
		if err != nil {
			return err
		}
		return goals.WriteTable(os.Stdout, goals.Evaluate(goals.Year(), runs))
	}
	target, err := bench.ParseTargetSpec(strings.TrimPrefix(args[1], "--target="))
	if err != nil {
		return err
	}
	switch args[0] {
	case "load":
		return runLoad(target, args[2:])
	case "verify":
		return verify(target, os.Stdin)
	case "forks":
		return runForks(target, args[2:])
	case "job":
		return doJob(newClient(target, 0))
	}
	return usage
}
