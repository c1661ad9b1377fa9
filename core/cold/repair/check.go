package repair

// Check asks the members that keep objects on their own disks to check their copies, and to heal
// the bad ones.
type Check struct {
	// Run names a check that reads all copies in the background. The first request begins it, and
	// later ones report on it. Without a name, the members compare only the sizes of their copies,
	// and answer within seconds.
	Run string `json:"run,omitempty"`
}

// MaxRun limits the bytes of Check.Run.
const MaxRun = 64

// Checked is one member's progress with a Check.
type Checked struct {
	Node   string `json:"node"`
	Silent bool   `json:"silent,omitempty"` // the member did not answer
	Done   bool   `json:"done,omitempty"`
	Error  string `json:"error,omitempty"` // why the check ended early

	Read   int `json:"read"` // objects
	Of     int `json:"of"`
	Healed int `json:"healed"`
	// Unhealed has the keys of copies that are still bad. It may leave some out if there are over
	// MaxSuspects.
	Unhealed []string `json:"unhealed,omitempty"`
	// Missing has the first keys of the absent copies that a comparison of sizes did not fetch. A
	// full check has them in Unhealed.
	Missing []string `json:"missing,omitempty"`
}
