// Package timerslack raises the process's timer slack on Linux, so that the Go runtime's sysmon
// thread does not wake every 20 us.
//
// sysmon polls for blocked system calls, and sleeps for only 20 us as long as it finds any. A
// server that syncs thousands of times a second keeps it busy, which takes CPU time from other
// threads. Timer slack is how late the kernel may wake a sleeping thread. It is 50 us by default,
// and new threads inherit it. With 4 ms, sysmon polls far less often, and timers fire up to 4 ms
// late. docs/internals/decisions/0024 has measurements.
//
// sysmon starts before any user code, and only a privileged process can set another thread's slack.
// So the process sets its own, which survives exec, and re-executes itself.
package timerslack
