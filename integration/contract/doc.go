// Package contract tests that all clients keep the same promises: the TypeScript SDK and its
// handles, the Go client, the Python package (synchronous and asyncio) and `ursula stream`.
//
// scenarios.json is the table of cases, and docs/use/retries.md states its rules for users. Each
// case runs through a fault-injecting proxy (package flaky) to a real server, in every client that
// has the operation. The test then compares the stream, the client's result and warnings, and the
// requests that the proxy has seen with the table.
//
// A driver is a small program that makes one call of its client for each line of JSON on its
// standard input, and prints a line with the result. It has no retries and no checks. Its standard
// error has the client's warnings.
//
// A fault in one client gets a row in the table, so that the other clients are checked too.
package contract
