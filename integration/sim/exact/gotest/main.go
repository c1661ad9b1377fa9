// Command gotest is `go test -tags invariants` with exact replay. If the toolchain does not allow
// that, it says so and runs the tests without.
//
//	go run ./integration/sim/exact/gotest ./integration/sim -run TestSeeds -sim.seed 7 -sim.seeds 1
package main

import (
	"fmt"
	"os"
	"os/signal"

	"ursula/integration/sim/exact/overlay"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "gotest:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	dir, err := os.MkdirTemp("", "ursula-overlay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	build, err := overlay.Prepare(dir, nil, os.Stderr)
	if err != nil {
		return err
	}
	// Ctrl-C ends the test, and then dir is removed.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	test := build.Command("test", append([]string{"-vet=off", "-count=1", "-timeout=0"}, args...)...)
	test.Stdout, test.Stderr = os.Stdout, os.Stderr
	return test.Run()
}
