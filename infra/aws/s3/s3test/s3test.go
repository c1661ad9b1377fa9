// Package s3test opens buckets for tests, on the real S3 server of integration/lib/s3server.
// Mock imitates stores that differ from that server.
package s3test

import (
	"testing"

	"ursula/infra/aws/s3"
	"ursula/integration/lib/s3server"
)

// Options describe a new, empty bucket. They set the environment of the test, which
// therefore cannot be parallel.
func Options(t testing.TB, server *s3server.Server) s3.Options {
	t.Helper()
	for name, value := range server.Environment() {
		t.Setenv(name, value)
	}
	return s3.Options{Bucket: server.NewBucket(t), Prefix: "test", Endpoint: server.URL, PathStyle: true}
}

// Open opens a bucket until the end of the test.
func Open(t testing.TB, o s3.Options) *s3.Store {
	t.Helper()
	b, err := s3.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}
