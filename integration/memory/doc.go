// Package memory tests servers under real memory limits: whatever the load, the kernel does not
// kill them. Each operation of docs/openapi.yaml needs an entry in cases, which takes it to its
// limits.
//
// Each process runs in a cgroup of its own below that of the test, without swap. The tests are
// skipped where none can be made.
package memory
