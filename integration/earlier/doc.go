// Package earlier runs this build on the data that releases have stored. The data comes from
// archives in testdata, so only the tests of an upgrade, a rollback and a suspect start need a
// release's program, that of the last one.
//
// # Single nodes
//
// Each archive directly in testdata is named after the commit that made it, and has
//
//	bucket/       the store of a cluster of four nodes, as files. Its groups were split, if that build splits groups
//	data/         the data directory of a node that was restored from it, wrote more and was killed
//	answers.json  that node's responses to reads of all its data
//	damaged/      from release 0.8 on, the data directory of a node that has listed a damaged object
//	scheduled/    from release 0.9 on, the data directory and the store of a node with a backup schedule
//	pieces/       from release 0.10 on, a data directory whose journal has a flush in pieces
//
// From release 0.4 on, an archive also has folds, identities, the roots and subscriptions of
// buckets, marks of finished streams, and the checkpoints of `ursula stream copy`. From 0.5 on, it
// has a link that has skipped trimmed bytes, and from 0.6 on, the records of the worker extension.
// From 0.8 on, it has the bookmark of a subscription. From 0.9 on, it has reference rows, and a
// producer that a PUT has recorded.
//
// testdata/migrated has data/ and answers.json of release 0.1, and the same directory after each
// release from 0.3 on has migrated it.
//
// testdata/restores has stores whose groups do not fit together; see tangledArchive.
//
// # Clusters
//
// testdata/clusters has stopped clusters of each feature version, as cluster.Save writes them, with
// answers.json. They have two folders of streams, and more groups than those use. Unless they were
// split, the idle groups are still at feature version 0.
//
//	RELEASE-disk    three nodes without S3, with Raft snapshots. They were killed, one of them
//	                before the second folder was written
//	RELEASE-s3      three nodes with S3 that were stopped cleanly. From 0.3 on, they were upgraded
//	                after the first folder, so some groups have a lower version than the cluster
//	RELEASE-split   four nodes with S3 that were killed after their groups were split. There are
//	                such archives of 0.7, and from 0.10 on
//	OLD-to-NEW      three nodes that were killed after two of them were upgraded
//	version-3-disk  three nodes of feature version 3, which no release has
//
// A member list records addresses, so each cluster has fixed ports of its own, from 11000 on.
//
// # Other data
//
// What the SDK has stored is in edge/sdk/test/fixtures, and what the session stores have stored is
// in integration/sessions/testdata.
//
// CONTRIBUTING.md says how to make the archives of a release. They are never regenerated: what a
// release has written does not change.
package earlier
