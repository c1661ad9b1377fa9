package policy

// Public lets everyone read streams without a credential.
type Public struct {
	Bucket  string   `toml:"bucket"`
	Streams []string `toml:"streams"`
}

// Allow lets principals do something.
type Allow struct {
	Who
	May           []string `toml:"may"`
	Bucket        string   `toml:"bucket"`
	Streams       []string `toml:"streams"`
	Subscriptions []string `toml:"subscriptions"`
}

// Limit bounds the requests of principals.
type Limit struct {
	Who
	Public     bool    `toml:"public"`              // requests without a credential, all together
	Bucket     string  `toml:"bucket"`              // empty: all buckets together; see BucketOf
	Shared     bool    `toml:"shared"`              // one budget for all that fit, in place of one for each subject
	Rate       float64 `toml:"requests-per-second"` // 0: any
	Burst      int     `toml:"burst"`               // requests at once; default: those of a second
	Concurrent int     `toml:"concurrent"`          // requests at a time, live reads included; 0: any
}
