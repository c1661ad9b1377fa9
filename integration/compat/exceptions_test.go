package compat

// exceptions returns the tests of releases that fail with the current source. A reason must be one
// that docs/reference/compatibility.md allows.
func exceptions() []exception {
	return []exception{
		// release, group, test, failing cases, symptom, setting with which it passes, reason
	}
}

// acceptedChanges returns, by language, the beginnings of the reported changes to the API of the
// last release that are no breaks. Each needs a comment with a reason that
// docs/reference/compatibility.md allows.
func acceptedChanges() map[string][]string {
	return map[string][]string{}
}
