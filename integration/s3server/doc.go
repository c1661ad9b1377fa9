// Package s3server runs a real S3 server for tests: versitygw, over HTTPS on loopback,
// with its buckets in a directory of the test.
//
// It owns the process, which ends with the test or with the test's process, however that
// ends; the certificate; and the credentials, which programs get by the environment, as
// with any S3. The folder versitygw pins the server's version in a module of its own, so
// that its dependencies are not Ursula's. The first use builds it, which takes minutes.
//
// It does not know what Ursula stores. Package infra/aws/s3/s3test opens buckets for the tests
// of the product's packages.
package s3server
