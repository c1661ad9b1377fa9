package formats

// The ends of all fatal messages about damage in a data directory. They name the commands that lose
// least. Starting on a copy of the whole directory is never among them, because that rolls the node
// back.
const (
	// Remedy is for the journal, the Raft snapshots and the stream index.
	Remedy = keepOrReplace + `run "ursula ctl recover", which keeps all that is intact` + manual
	// SettingsRemedy is for the small files that say what a directory is, which nothing rebuilds.
	SettingsRemedy = "put back this one file from a recent copy of the directory; without a copy, " + keepOrReplace +
		`run "ursula ctl recover", which corrects one flipped bit, or failing that "ursula ctl restore"` + manual

	keepOrReplace = `keep the data directory; if most members of its cluster work, give this one an empty directory ` +
		`with "ursula ctl cluster replace"; otherwise, and on a standalone node, `
	manual = " (docs/operate/recovery.md)"
)
