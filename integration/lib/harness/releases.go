package harness

import (
	"slices"

	"ursula/integration/lib/testtier"
)

// Released describes a release.
type Released struct {
	Name, Commit   string
	FeatureVersion uint64
}

// Releases returns the table of releases, oldest first. Each release adds a row, after which `make
// docs` updates the manual's copy.
//
// A test that needs one particular release names it, as in Release(t, "0.3"). All other tests
// select rows with the functions below, and so follow new releases by themselves.
func Releases() []Released {
	return []Released{
		// Its data directories are migrated at the first start.
		{"0.1", "cdaa77f4fd717879438210dcc0a305fa0c879b5d", 0},
		// The oldest from which clusters upgrade node by node.
		{"0.2", "070537e4e6ed9aa6c678cdae905c64e562827e19", 1},
		// The last without identities, folds, awareness and the roots of buckets.
		{"0.3", "fb655188e088bc36d3e8fea1054bfa686005e74f", 2},
		{"0.4", "eebbbd830b251fd33d62a77f3d8b1f9c4cae8936", 4},
		// The last without the worker extension and compression between servers.
		{"0.5", "c029595b0aeaa01501991765c1da61cc425d33fb", 5},
		// The last whose SDK calls itself 0.1.0, and whose Terraform modules do not label their
		// secrets.
		{"0.6", "bf41286a296c77fd30331a42e426437cbf59da3e", 6},
		// The last without large groups, repairs and the Python package.
		{"0.7", "73745766438f0570eb9a4dfbf4764854f66b0f29", 6},
		// The last that refuses producer headers on a PUT.
		{"0.8", "348822c982d13bcabee29dcc710126f8606f1be5", 7},
		{"0.9", "90f6bb6ce8be10c72c25924a6681284c1ec56065", 8},
		{"0.10", "3823da66ec519300052b893cf619215a2e6bbcbe", 9},
	}
}

// FeatureVersion is the feature version of this build.
const FeatureVersion = 9

// Commit returns the commit of a revision. A revision is the name of a release, such as "0.3", or
// already a commit.
func Commit(revision string) string {
	for _, r := range Releases() {
		if r.Name == revision {
			return r.Commit
		}
	}
	return revision
}

// LastRelease returns the newest release.
func LastRelease() Released { return LastReleases(1)[0] }

// LastReleases returns the newest n releases, oldest first.
func LastReleases(n int) []Released {
	all := Releases()
	return all[len(all)-n:]
}

// DistinctReleases returns the last release of each feature version, oldest first.
func DistinctReleases() []Released {
	var distinct []Released
	all := Releases()
	for i, r := range all {
		if i == len(all)-1 || r.FeatureVersion != all[i+1].FeatureVersion {
			distinct = append(distinct, r)
		}
	}
	return distinct
}

// ReleasesFrom returns the releases to test that have at least a feature version, oldest first.
// Each costs a build, so only a long run has more than one of a feature version.
func ReleasesFrom(featureVersion uint64) []Released {
	tested := testtier.Scale(DistinctReleases(), Releases())
	return slices.DeleteFunc(tested, func(r Released) bool { return r.FeatureVersion < featureVersion })
}

// Outdated returns those of some releases whose feature version is below that of this build. They
// refuse its data.
func Outdated(releases []Released) []Released {
	return slices.DeleteFunc(slices.Clone(releases), func(r Released) bool { return r.FeatureVersion >= FeatureVersion })
}

// LastOutdated returns the newest release from which an upgrade raises the feature version.
func LastOutdated() Released {
	outdated := Outdated(Releases())
	return outdated[len(outdated)-1]
}
