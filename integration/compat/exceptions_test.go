package compat

// exceptions returns the tests of the last release that fail with the current source. The reason is
// either one that docs/reference/compatibility.md allows, or a deliberate break, which also needs
// an upgrade step in the changelog.
func exceptions() []exception {
	return []exception{
		// group, test, failing cases, symptom, setting with which it passes, reason
	}
}

// acceptedChanges returns, by language, the beginnings of the reported changes to the API of the
// last release. A comment says of each why it breaks no program, or that it is a deliberate break.
// A deliberate break also needs an upgrade step in the changelog.
func acceptedChanges() map[string][]string {
	return map[string][]string{
		"go": {
			// Deliberate breaks: these were old names.
			"cmd/ursula/config: Config.LeadRoom: removed",
			"cmd/ursula/config: Hot.Evict: removed",
			"cmd/ursula/config: Hot.ShedAt: removed",
			// A deliberate break: the field was no setting, and served only agents of 0.7.
			"cmd/ursula/config: Cluster.MayHaveAgent: removed",
		},
	}
}
