package server

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/core/node"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// These tests run whole clusters in real time, so `make test-server-race` runs one at a time.
const _ = testtier.SlowPackage | testtier.NoRace

// TestMain lets more tests run at a time than there are cores, because they mostly wait. Parallel
// tests cannot have their own environment variables, so the S3 credentials are set here.
func TestMain(m *testing.M) {
	harness.ProtectDefaultTransport()
	err := flag.Set("test.parallel", "8") // the command line overrides it
	for name, value := range new(s3server.Server).Environment() {
		err = errors.Join(err, os.Setenv(name, value))
	}
	dir, dirErr := os.MkdirTemp("", "ursula-test-")
	if err := errors.Join(err, dirErr); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	trusted.path = filepath.Join(dir, "bundle.pem")
	m.Run()
}

// trusted is the AWS SDK's CA bundle, with the certificates of all S3 servers so far.
var trusted struct {
	sync.Mutex
	path string
	pem  []byte
}

// inS3 starts an S3 server for the test, and returns an empty store in it.
func inS3(t *testing.T) coldstore.Description {
	t.Helper()
	server := s3server.Start(t)
	pem, err := os.ReadFile(server.Certificate)
	trusted.Lock()
	defer trusted.Unlock()
	trusted.pem = append(trusted.pem, pem...)
	next := trusted.path + ".next"
	if err := errors.Join(err, os.WriteFile(next, trusted.pem, 0o600), os.Rename(next, trusted.path), os.Setenv("AWS_CA_BUNDLE", trusted.path)); err != nil {
		t.Fatal(err)
	}
	return coldstore.Description{URL: "s3://" + server.NewBucket(t) + "/test", Endpoint: server.URL, PathStyle: true}
}

// greeting takes what a server says when it serves, and hands on its address.
type greeting chan string

// Write implements io.Writer.
func (g greeting) Write(p []byte) (int, error) {
	if url := regexp.MustCompile(`https?://\S+/v1/stream/`).Find(p); url != nil {
		g <- string(url)
	}
	return len(p), nil
}

// newTestServer returns a server that waits for the addresses of its predecessor. While another
// test starts a process, that process has copies of all listeners, also of those that were just
// closed.
func newTestServer(c config.Config, log *slog.Logger) *Server {
	s := newServer(c, log)
	listen := s.env.Listen
	s.env.Listen = func(address string) (net.Listener, error) {
		for end := time.Now().Add(5 * time.Second); ; time.Sleep(10 * time.Millisecond) {
			if l, err := listen(address); !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(end) {
				return l, err
			}
		}
	}
	return s
}

func (s *Server) asMember() *member { return s.role.(*member) }
func (s *Server) asEdge() *edge     { return s.role.(*edge) }

func (s *Server) asStorage() *storage {
	if m, ok := s.role.(*member); ok {
		return m.storage
	}
	return s.role.(*standalone).storage
}

// running is a server of this process, in a cluster or for itself.
type running struct {
	*Server
	url string // base URL of its streams
	end func() // drains it
}

// run runs servers until they serve, all at the same time, and until the test
// ends.
func run(t *testing.T, configs ...config.Config) []running {
	t.Helper()
	return runTuned(t, func(int, *Server) {}, configs...)
}

// runTuned is run with servers that tune changes before they start.
func runTuned(t *testing.T, tune func(i int, s *Server), configs ...config.Config) (servers []running) {
	t.Helper()
	all, endAll := context.WithCancel(context.Background())
	greeted := make([]greeting, len(configs))
	for i, c := range configs {
		greeted[i] = make(greeting, 1)
		ctx, cancel := context.WithCancel(all)
		s := newTestServer(c, slog.New(slog.DiscardHandler))
		tune(i, s)
		var ended sync.WaitGroup
		ended.Go(func() {
			// Some tests end while the object store is broken.
			if err := s.run(ctx, greeted[i]); err != nil && !errors.Is(err, node.ErrNoFinalCheckpoint) {
				t.Errorf("server %d: %v", i, err)
				close(greeted[i])
			}
		})
		servers = append(servers, running{Server: s, end: func() {
			cancel()
			ended.Wait()
		}})
		t.Cleanup(ended.Wait)
	}
	t.Cleanup(endAll)
	for i := range servers {
		if servers[i].url = <-greeted[i]; servers[i].url == "" {
			t.Fatal("a server did not start")
		}
	}
	return servers
}

// clientOf returns a client of one server.
func clientOf(r running) wire.Patient { return wire.NewPatient(strings.TrimSuffix(r.url, wire.Root)) }

// plain is a configuration of a server with a directory of its own, on addresses that
// the system picks.
func plain(t *testing.T) config.Config {
	k := config.Default()
	k.Listen, k.AdminListen = "127.0.0.1:0", "127.0.0.1:0"
	k.Data, k.Groups, k.SegmentBytes = t.TempDir(), 2, 4<<20
	return k
}

// trio are the configurations of a cluster of three, each made from one of a server
// for itself.
func trio(t *testing.T, one func() config.Config) (configs []config.Config) {
	t.Helper()
	return initialMembers(t, 3, one)
}

// initialMembers is trio for so many nodes.
func initialMembers(t *testing.T, nodes int, one func() config.Config) (configs []config.Config) {
	t.Helper()
	var peers []string
	for i := range nodes {
		k := one()
		// The last node to stop finds no successor, and waits for one.
		k.DrainTimeout = 100 * time.Millisecond
		k.Cluster.NodeID, k.Cluster.Listen = fmt.Sprint(i+1), harness.Address(t, "127.0.0.1")
		configs = append(configs, k)
		peers = append(peers, k.Cluster.NodeID+"="+k.Cluster.Listen)
	}
	for i := range configs {
		configs[i].Cluster.Peers = config.Peers(strings.Join(peers, ","))
	}
	return configs
}
