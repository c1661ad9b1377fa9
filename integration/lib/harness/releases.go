package harness

// Released describes a release.
type Released struct {
	Name, Commit   string
	FeatureVersion uint64
}

// Releases returns the table of releases, oldest first. Each release adds a row, after which `make
// docs` updates the manual's copy.
//
// Tests run only the program of LastRelease. The data of the others is in integration/earlier.
func Releases() []Released {
	return []Released{
		{"0.1", "cdaa77f4fd717879438210dcc0a305fa0c879b5d", 0},
		{"0.2", "070537e4e6ed9aa6c678cdae905c64e562827e19", 1},
		{"0.3", "fb655188e088bc36d3e8fea1054bfa686005e74f", 2},
		{"0.4", "eebbbd830b251fd33d62a77f3d8b1f9c4cae8936", 4},
		{"0.5", "c029595b0aeaa01501991765c1da61cc425d33fb", 5},
		{"0.6", "bf41286a296c77fd30331a42e426437cbf59da3e", 6},
		{"0.7", "73745766438f0570eb9a4dfbf4764854f66b0f29", 6},
		{"0.8", "348822c982d13bcabee29dcc710126f8606f1be5", 7},
		{"0.9", "90f6bb6ce8be10c72c25924a6681284c1ec56065", 8},
		{"0.10", "3823da66ec519300052b893cf619215a2e6bbcbe", 9},
	}
}

// FeatureVersion is the feature version of this build.
const FeatureVersion = 10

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
func LastRelease() Released {
	all := Releases()
	return all[len(all)-1]
}
