// Package testtier lets a test declare its tier: which make targets run it, and at which size.
//
// A test without a declaration is a quick unit test. `make test` runs it, and `make test-rest`
// repeats it under the race detector if its package is concurrent. A test changes that with a call
// in its own function:
//
//	func TestPowerCuts(t *testing.T) {
//		testtier.Slow(t)
//
// A package changes it for all its tests with a constant in one of its test files:
//
//	const _ = testtier.Processes
//
// The program integration/tools/tiers reads the constants and the calls of Slow and Basic from the
// source, so that a target compiles only the packages that it tests. A plain go test ignores these
// declarations. Large and LongOnly skip a test at run time.
package testtier

import "testing"

// Declarations of a package. Combine them with |.
const (
	// SlowPackage is Slow for every test of a package, which is slow to compile or needs the S3
	// server.
	SlowPackage = 1 << iota
	// Processes marks a suite that starts real processes. `make test-rest` runs its tests, except
	// the Basic ones.
	Processes
	// StartFirst marks one of the longest suites, so that it does not end up running alone.
	StartFirst
	// OwnTarget marks a suite that needs tools or flags of its own. Only the targets that name the
	// package run it.
	OwnTarget
	// RaceSkipsSlow keeps a package's Slow tests from the race detector, except in a long run.
	RaceSkipsSlow
	// RaceSkipsAll keeps all tests of a package from the race detector, except in a long run.
	RaceSkipsAll
	// NoRace leaves a package out of `make test-race`, also in a long run.
	NoRace
)

// Slow moves a unit test from `make test` to `make test-rest`. Use it for a test that takes about a
// second of CPU time or more.
func Slow(*testing.T) {}

// Basic moves a test on real processes from `make test-rest` to `make test`. The test must need no
// program but ursula and Node.
func Basic(*testing.T) {}

// Large skips a test under the race detector, except in a long run. Use it for a test that is slow
// because of its sizes or its simulated time, and that makes one call at a time: smaller tests show
// the detector the same goroutines.
func Large(t *testing.T) {
	t.Helper()
	if race && !IsLong() {
		t.Skipf("large and sequential: runs without -race, or with %s=1", LongVar)
	}
}

// LongOnly skips a test of a suite, except in a long run.
func LongOnly(t *testing.T) {
	t.Helper()
	if !IsLong() {
		t.Skipf("runs in `make gate`, or with %s=1", LongVar)
	}
}
