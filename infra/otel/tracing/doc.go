// Package tracing decides which requests are traced, makes their spans, and sends them
// (docs/reference/tracing.md). It knows no component of a node, so a Lambda function can use it
// without linking them.
//
// Sampling is decided before the SDK is called, which would otherwise allocate a no-op span, a
// context and a copy of the request. The rate limit (ceiling) applies where traces start: to
// clients' requests and to background work, not to calls from other servers.
package tracing
