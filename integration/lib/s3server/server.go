// Package s3server runs a real S3 server for tests: versitygw, over HTTPS on loopback, with its
// buckets in a temporary directory. Programs get its credentials from the environment.
//
// The folder versitygw pins the server's version in a module of its own, so that its dependencies
// are not Ursula's. Those that both have should have the same versions, so that they are compiled
// once. The first use builds it, which takes minutes.
//
// Package infra/aws/s3/s3test opens object stores on it for the product's unit tests.
package s3server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"ursula/integration/lib/certificate"
	"ursula/integration/lib/harness"
)

const (
	accessKey = "ursula-test"
	secretKey = "not-a-secret"
)

// Program returns the path of versitygw: the one in URSULA_TEST_S3_SERVER, which the Makefile sets,
// or else one from the build cache.
func Program(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("URSULA_TEST_S3_SERVER"); path != "" {
		return path
	}
	path, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// MinIO returns the path of a second S3 server, for the long run: the one in URSULA_TEST_MINIO,
// which the Makefile sets, or else the one that `make minio` installs.
func MinIO(t testing.TB) string {
	t.Helper()
	path := cmp.Or(os.Getenv("URSULA_TEST_MINIO"), filepath.Join(harness.Path(t), "bin", "minio", "bin", "minio"))
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: run make minio", err)
	}
	return path
}

var build = sync.OnceValues(func() (string, error) {
	root, err := harness.Root()
	if err != nil {
		return "", err
	}
	cmd, stderr := exec.Command("go", "tool", "-n", "versitygw"), new(strings.Builder)
	cmd.Dir, cmd.Stderr = filepath.Join(root, "integration", "lib", "s3server", "versitygw"), stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("build versitygw: %w\n%s", err, stderr)
	}
	return strings.TrimSpace(string(out)), nil
})

// Server is a running S3 server. Its methods may be called concurrently.
type Server struct {
	URL string // https://127.0.0.1:PORT
	// Certificate is a PEM file with the key and the self-signed certificate, which proxies use,
	// too.
	Certificate string
	Client      *http.Client // trusts only that certificate
	// Buckets is the root directory: buckets are subdirectories, and objects are files.
	Buckets string
	made    atomic.Int64
}

// Start starts a server and waits until it is ready. It stops when the test ends. The flags are for
// versitygw's posix backend.
func Start(t testing.TB, flags ...string) *Server {
	t.Helper()
	path := Program(t)
	address := harness.Address(t, "127.0.0.1")
	pem, trust := certificate.Write(t, t.TempDir())
	s := &Server{URL: "https://" + address, Certificate: pem, Buckets: t.TempDir()}
	s.Client = &http.Client{Transport: &http.Transport{TLSClientConfig: trust, MaxIdleConnsPerHost: 64}}
	t.Cleanup(s.Client.CloseIdleConnections)
	command := []string{path, "--port", address, "--access", accessKey, "--secret", secretKey,
		"--cert", pem, "--key", pem, "--keep-alive", "--quiet", "--health", "/health", "posix"}
	command = append(command, flags...)
	// With extended attributes, an object and its metadata change in one step. Separate files are
	// the fallback.
	if unix.Setxattr(s.Buckets, "user.ursula", []byte("test"), 0) != nil {
		command = append(command, "--sidecar", t.TempDir())
	}
	harness.Daemon(t, func(ctx context.Context) error {
		_, err := harness.Get(ctx, s.Client, s.URL+"/health")
		return err
	}, append(command, s.Buckets)...)
	return s
}

// Environment returns the variables that the AWS SDK's default chain needs for the server. They
// override the user's own settings.
func (s *Server) Environment() map[string]string {
	return map[string]string{
		"AWS_ACCESS_KEY_ID":           accessKey,
		"AWS_SECRET_ACCESS_KEY":       secretKey,
		"AWS_SESSION_TOKEN":           "",
		"AWS_REGION":                  "us-east-1",
		"AWS_CA_BUNDLE":               s.Certificate,
		"AWS_PROFILE":                 "",
		"AWS_CONFIG_FILE":             os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	}
}

// NewBucket creates an empty bucket and returns its name.
func (s *Server) NewBucket(t testing.TB) string {
	t.Helper()
	name := "bucket-" + strconv.FormatInt(s.made.Add(1), 10)
	if err := os.Mkdir(filepath.Join(s.Buckets, name), 0o700); err != nil {
		t.Fatalf("s3server: %v", err)
	}
	return name
}

// Store is a prefix in a new bucket for the cold objects of ursula processes.
type Store struct {
	URL   string   // value for --cold
	Flags []string // flags for commands that use the store
	Env   []string // environment for commands that use the store, as NAME=value
	Dir   string   // directory with the objects as files, once there are some
}

// NewStore creates an empty store. Processes find it at endpoint: URL, or a proxy in front of it.
func (s *Server) NewStore(t testing.TB, endpoint string) Store {
	t.Helper()
	const prefix = "cluster"
	bucket := s.NewBucket(t)
	store := Store{
		URL:   "s3://" + bucket + "/" + prefix,
		Flags: []string{"--s3-endpoint", endpoint, "--s3-path-style"},
		Dir:   filepath.Join(s.Buckets, bucket, prefix),
	}
	for name, value := range s.Environment() {
		store.Env = append(store.Env, name+"="+value)
	}
	return store
}

// Serve returns the flags that make "ursula serve" use this store, followed by others.
func (s Store) Serve(others ...string) []string {
	return append(append([]string{"--cold", s.URL}, s.Flags...), others...)
}
