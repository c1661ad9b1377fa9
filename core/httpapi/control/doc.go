// Package control serves the paths below "{root}/__ds/": subscriptions, their leases and
// callbacks, and the public keys of webhook signatures (PROTOCOL.md 6 and 7).
//
// It has the JSON forms of requests and responses, and the one table from refusals to
// status and error codes. Every error response is a problem document with the member
// "error": {"code", "message", ...}. Package subscription stores and drives the
// subscriptions.
package control
