// Command darwinvet finds the type errors and runs the analyzers that
//
//	GOOS=darwin GOARCH=arm64 go vet -tags invariants ./...
//
// would, in each module whose directory is an argument:
//
//	darwinvet DIR...
//
// It takes a fraction of the CPU time, because it compiles nothing and reads only the declarations
// of dependencies. So the analyzers have no facts about those: for example, printf knows the
// standard library's functions, but not another module's wrappers of them.
//
// The analyzers are those of golang.org/x/tools in go.mod, which may be newer than go vet's.
package main

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/tools/go/analysis/checker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintf(os.Stderr, "darwinvet: in the build for macOS:\n%v\n", err)
		os.Exit(1)
	}
}

func run(modules []string) (err error) {
	if len(modules) == 0 {
		return errors.New("usage: darwinvet DIR [DIR...]")
	}
	for _, dir := range modules {
		err = errors.Join(err, vetModule(dir))
	}
	return err
}

// vetModule returns the type errors of a module, or else what the analyzers find.
func vetModule(dir string) error {
	roots, err := load(dir)
	if err != nil {
		return err
	}
	graph, err := checker.Analyze(vet.Suite, roots, nil)
	if err != nil {
		return err
	}
	var found problems
	for _, action := range graph.Roots {
		if action.Err != nil {
			found.add(fmt.Errorf("%v: %w", action, action.Err))
		}
		for _, d := range action.Diagnostics {
			found.add(fmt.Errorf("%v: %s", action.Package.Fset.Position(d.Pos), d.Message))
		}
	}
	return found.err()
}

// problems collects errors without repetitions: a file is checked with its package's tests, and
// without them.
type problems []error

func (p *problems) add(err error) {
	for _, known := range *p {
		if known.Error() == err.Error() {
			return
		}
	}
	*p = append(*p, err)
}

func (p *problems) err() error { return errors.Join(*p...) }
