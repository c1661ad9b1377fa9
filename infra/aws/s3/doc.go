// Package s3 keeps objects in an S3 bucket, or in a store that speaks S3. Store
// implements objstore.Conditional, and View reads a versioned bucket as of a past time.
//
// Invariants: only the store's own NoSuchKey means that an object is missing; an incomplete
// response, or one that is not from the store, is an error. A write is retried only if the store
// refused it, and a conditional write only after 429, 412 or a region redirect, which prove that it
// had no effect. So a conflict is never caused by the caller's own earlier attempt. Every upload
// carries a checksum. Retries have a small budget, which an outage exhausts. Requests have an idle
// timeout and no total one, because a large object may take long on a slow link.
//
// Versioning changes nothing for a Store. It names no version, so it destroys none. S3 treats a key
// with a delete marker as missing: listings omit it, reads and If-Match get NoSuchKey, and
// If-None-Match succeeds.
//
// The package does not know what objects contain, and does not wait for a store to
// recover. Credentials, certificates and proxies are those of the AWS SDK's default chain.
package s3
