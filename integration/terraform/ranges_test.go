package terraform_test

import (
	"cmp"
	"io/fs"
	"math"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// TestNoVersionRangeNarrows compares the ranges of Terraform and of the providers with those of the
// last release. A narrower one would refuse a user's lock file or program.
func TestNoVersionRangeNarrows(t *testing.T) {
	t.Parallel()
	current := ranges(t, source(t))
	release := harness.LastRelease()
	released := ranges(t, harness.Source(t, release.Commit))
	for key, now := range current {
		// A new requirement may be like any that the release has for the same program.
		_, existed := released[key]
		kept := false
		for k, then := range released {
			kept = kept || (k == key || !existed && k.program == key.program) && now.contains(then)
		}
		if !kept {
			t.Errorf("%s refuses versions of %s that release %s accepts", key.dir, key.program, release.Name)
		}
	}
}

type requirement struct{ dir, program string }

// versionRange has its lowest and highest version as major, minor and patch.
type versionRange struct{ low, high [3]int }

func (r versionRange) contains(other versionRange) bool {
	return slices.Compare(r.low[:], other.low[:]) <= 0 && slices.Compare(r.high[:], other.high[:]) >= 0
}

// ranges returns the version constraints in a checkout's modules and examples.
func ranges(t *testing.T, root string) map[requirement]versionRange {
	constraint := regexp.MustCompile(`(?:required_|source += "hashicorp/(\w+)",?\s+)version += "([^"]+)"`)
	found, tree := map[requirement]versionRange{}, os.DirFS(root)
	err := fs.WalkDir(tree, "terraform", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Base(name) != "versions.tf" {
			return err
		}
		text, err := fs.ReadFile(tree, name)
		for _, match := range constraint.FindAllStringSubmatch(string(text), -1) {
			found[requirement{path.Dir(name), cmp.Or(match[1], "Terraform")}] = parseRange(t, match[2])
		}
		return err
	})
	if err != nil || len(found) == 0 {
		t.Fatalf("no constraints in %s: %v", root, err)
	}
	return found
}

func parseRange(t *testing.T, constraints string) versionRange {
	r := versionRange{high: [3]int{math.MaxInt}}
	for constraint := range strings.SplitSeq(constraints, ", ") {
		operator, text, _ := strings.Cut(constraint, " ")
		var version [3]int
		parts := strings.SplitN(text, ".", len(version))
		for i, part := range parts {
			var err error
			if version[i], err = strconv.Atoi(part); err != nil {
				t.Fatalf("the constraint %q: %v", constraint, err)
			}
		}
		switch operator {
		case ">=":
			r.low = version
		case "<=":
			r.high = version
		case "~>":
			r.low, r.high = version, version
			r.high[len(parts)-1] = math.MaxInt
		default:
			t.Fatalf("the constraint %q has an operator that this test does not know", constraint)
		}
	}
	return r
}
