package sim

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/core/base/invariants"
	"ursula/integration/chaos/clients"
)

// extraSeeds bounds the seeds of completeCoverage.
const extraSeeds = 150

// completeCoverage fails unless every fault has had an effect, every operation and action has
// succeeded, and every mark was reached. It runs more seeds, with the missing features on, until
// they have.
func (e *exploration) completeCoverage(ctx context.Context) {
	missing, last := required(e.t), e.next+extraSeeds
	update := func() { missing = slices.DeleteFunc(missing, func(name string) bool { return e.sum.Counts[name] > 0 }) }
	e.run(ctx, func(p *Plan) bool {
		update()
		for _, name := range missing {
			if strings.HasPrefix(name, donePrefix) {
				name = "client/"
			}
			p.Mix.On = append(p.Mix.On, name)
		}
		return len(missing) > 0 && e.failed == 0 && p.Seed < last
	})
	if update(); e.failed == 0 {
		for _, name := range missing {
			e.t.Errorf("never happened: %s", name)
		}
	}
}

// required returns the statistics that must not be 0.
func required(t *testing.T) []string {
	names := append(watchStatistics(), faultPrefix+firstStartFault, disturbedCommand)
	for _, f := range slices.Concat(faults(), callFaults()) {
		if invariants.Enabled || !strings.HasSuffix(f.name, " points") {
			names = append(names, faultPrefix+f.name)
		}
	}
	names = append(names, livenessMode)
	for _, kind := range tenantKinds() {
		names = append(names, tenantPrefix+kind)
	}
	for _, kind := range progressKinds() {
		names = append(names, progressPrefix+kind)
	}
	for _, kind := range clients.Kinds() {
		names = append(names, donePrefix+kind)
	}
	names = append(append(names, saturationMode), operatorStatistics()...)
	if invariants.Enabled {
		names = append(names, marksInSource(t)...)
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == markPrefix+turnMark || name == markPrefix+laterObjectMark })
}

// These marks take more bytes than a seed appends. The scenarios in memory_test.go fail unless they
// reach them.
const (
	turnMark        = "raftgroup: a group waits for its turn to apply entries"
	laterObjectMark = "cold: an object is deleted, because an earlier one of its flush failed"
)

// marksInSource returns the statistics of all calls of invariants.Mark in the product.
func marksInSource(t *testing.T) (names []string) {
	call := regexp.MustCompile(`(?m)^\s*invariants\.Mark\("([^"]+)"\)`)
	for _, top := range []string{"cmd", "control", "core", "edge", "infra"} {
		err := filepath.WalkDir(filepath.Join(moduleRoot, top), func(path string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.Name() == "node_modules":
				return filepath.SkipDir
			case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			source, err := os.ReadFile(path)
			for _, found := range call.FindAllSubmatch(source, -1) {
				names = append(names, markPrefix+string(found[1]))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(names) == 0 {
		t.Error("the source has no marks")
	}
	return names
}

const moduleRoot = "../.."
