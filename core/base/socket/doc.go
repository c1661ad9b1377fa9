// Package socket reads and writes non-blocking sockets with system calls that bypass the
// Go scheduler.
//
// Go tells its scheduler about each system call, because it may block: the scheduler may
// then start another thread, and wakes the one that watches such calls. A call on a
// non-blocking socket returns at once and needs none of it. On Linux this saves CPU time
// under load, and wake-ups of threads at rest (docs/internals/decisions/0023 has figures).
//
// Poller reports input on many sockets to an event loop.
// Hangups watches connections for their ends, with one goroutine for all.
//
// Invariant: descriptors are non-blocking and stay open during the call, as
// syscall.RawConn guarantees.
package socket
