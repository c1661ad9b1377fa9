package harness

import "testing"

// PythonCache returns the environment variables with which Python keeps compiled modules in bin.
// Without them, each process compiles its imports again, or writes into the source folders.
func PythonCache(t testing.TB) []string {
	return []string{"PYTHONDONTWRITEBYTECODE=", "PYTHONPYCACHEPREFIX=" + Path(t, "bin", "bytecode")}
}
