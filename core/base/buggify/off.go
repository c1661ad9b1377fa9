//go:build !invariants

package buggify

// Install sets the injector of the process.
func Install(Injector) {}

// Delay sleeps for as long as the injector says.
func Delay(string) {}

// Fail reports whether the operation at a point should fail.
func Fail(string) bool { return false }
