package remotefile

import (
	"cmp"
	"maps"
	"slices"
)

// check validates files that belong together, such as a certificate and its key.
type check struct {
	paths []string
	valid func(paths []string) error
}

// Check keeps copies that are valid from being replaced by ones that are not. The paths are results
// of Path, and some may be local files. valid gets the paths of one version of these files, in the
// same order.
func (c *Copies) Check(valid func(paths []string) error, paths ...string) {
	c.checks = append(c.checks, check{paths, valid})
}

// sets returns the names of all originals. Those that share a check are in one set, and are
// replaced together.
func (c *Copies) sets() (sets [][]string) {
	for _, name := range slices.Sorted(maps.Keys(c.copies)) {
		sets = append(sets, []string{name})
	}
	for _, k := range c.checks {
		var merged []string
		var rest [][]string
		for _, set := range sets {
			if slices.ContainsFunc(set, func(name string) bool { return slices.Contains(k.paths, c.copies[name].path) }) {
				merged = append(merged, set...)
			} else {
				rest = append(rest, set)
			}
		}
		if merged != nil {
			sets = append(rest, merged)
		}
	}
	return sets
}

// validate checks downloaded files; drafts maps the path of each copy to that of its replacement.
// If the current copies are missing or invalid too, it accepts the drafts, so that the program
// reports what is wrong with them.
func (c *Copies) validate(drafts map[string]string) error {
	for _, k := range c.checks {
		next := make([]string, len(k.paths))
		for i, path := range k.paths {
			next[i] = cmp.Or(drafts[path], path)
		}
		if slices.Equal(next, k.paths) {
			continue
		}
		if err := k.valid(next); err != nil && k.valid(k.paths) == nil {
			return err
		}
	}
	return nil
}
