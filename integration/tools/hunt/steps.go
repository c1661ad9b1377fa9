package main

import "time"

// A step is one search with a new seed.
type step struct {
	name     string
	expected time.Duration // on two cores, with a warm build cache
	command  string        // for bash, in which $SEED is the seed
}

// steps returns one round of the hunt. The steps that find most for their time come first, so that
// a short hunt has them.
func steps() []step {
	const (
		seeded = "URSULA_TEST_SEED=$SEED "
		long   = seeded + "URSULA_TEST_LONG=1 "
		// A simulation takes consecutive seeds, so each step gets a range of its own.
		simulated = " SIM_SEED=${SEED}000"
	)
	return []step{
		{"sim-raft", time.Minute, "make sim-raft SIM_RAFT_FOR=45s" + simulated},
		{"sim-servers", 10 * time.Minute, "make sim-servers SIM_FOR=9m" + simulated},
		{"sim-cold", 3 * time.Minute, "make sim-cold" + simulated},
		{"sim-recovery", 3 * time.Minute, "make sim-recovery" + simulated},
		{"chaos", 4 * time.Minute, seeded + "make chaos CHAOS_SEEDS=6"},
		{"fuzz", 15 * time.Minute, "make fuzz FUZZ=10s"},
		{"sim-coverage", 20 * time.Minute, "make sim-coverage" + simulated},
		{"unit", 5 * time.Minute, seeded + "make test-unit"},
		{"crash", 5 * time.Minute, long + "make test-crash"},
		{"cluster", 15 * time.Minute, long + "make test-cluster test-conformance"},
		{"race", 25 * time.Minute, long + "make test-race test-server-race test-e2e-race"},
		{"client", 40 * time.Minute, long + "make test-client"},
		{"compat", 20 * time.Minute, long + "make test-compat"},
		{"memory", 60 * time.Minute, long + "make test-memory"},
	}
}
