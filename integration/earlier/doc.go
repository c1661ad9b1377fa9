// Package earlier runs this build on data directories and object stores written by earlier builds.
//
// Each archive in testdata is named after the build that made it, and has
//
//	bucket/       the store of a cluster of four nodes, as files. Its groups were split, if that build splits groups
//	data/         the data directory of a node that was restored from it, wrote more and was killed
//	answers.json  that node's responses to reads of all its data
//	damaged/      from release 0.8 on, the data directory of a node that has listed a damaged object
//	scheduled/    from release 0.9 on, the data directory and the store of a node with a backup schedule
//
// From release 0.4 on, an archive also has folds, identities, the roots and subscriptions of
// buckets, marks of finished streams, and the checkpoints of `ursula stream copy`. From 0.5 on, it
// has a link that has skipped trimmed bytes, and from 0.6 on, the records of the worker extension.
// From 0.8 on, it has the bookmark of a subscription. From 0.9 on, it has reference rows, and a
// producer that a PUT has recorded.
//
// What the SDK has stored is in edge/sdk/test/fixtures, and what the session stores have stored is
// in integration/sessions/testdata.
//
// testdata/migrated has the same for release 0.1, without bucket/. Its directory is migrated at the
// first start.
//
// The tests *RestoredAsBefore restore the archives, and stores with forks across groups of
// different ages, with release 0.9 and with this build. They decode both data directories, and
// compare every entry, reference, object and metadata entry. Only the time of the restore, the
// store's identity, the new incarnations and the feature version may differ.
//
// CONTRIBUTING.md says when to make the next archive:
//
//	URSULA_TEST_BINARY=PATH go test ./integration/earlier -run TestMake -make NAME
//
// Archives are never regenerated: what a released build has written does not change.
package earlier
