// Package socket reads and writes non-blocking sockets with system calls that bypass the
// Go scheduler.
//
// Go notifies its scheduler of each system call, because it may block: the scheduler wakes sysmon,
// and may start another thread. A call on a non-blocking socket needs neither. On Linux, skipping
// this saves CPU time under load, and thread wake-ups on an idle server
// (docs/internals/decisions/0023 has measurements).
//
// Poller reports input on many sockets to an event loop. Hangups detects disconnects, with one
// goroutine for all connections.
//
// Invariant: descriptors are non-blocking and stay open during the call, as
// syscall.RawConn guarantees.
package socket
