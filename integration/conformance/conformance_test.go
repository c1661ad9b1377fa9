package conformance

import (
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/certificate"
	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const _ = testtier.Processes

func TestMain(m *testing.M) { harness.Main(m) }

// TestSuite runs the whole suite against the server at URSULA_TEST_URL if there is one. Otherwise
// it runs the quick part against the engines that TestSuiteFromS3 does not use, one of them without
// the fast HTTP front.
func TestSuite(t *testing.T) {
	testtier.Basic(t)
	t.Parallel()
	if url := os.Getenv(harness.URLVar); url != "" {
		Run(t, url)
		return
	}
	fronts := map[string]string{"raft-memory": "fast", "memory": "standard"}
	if testtier.IsLong() {
		fronts["raft-wal"] = "fast"
	}
	for engine, front := range fronts {
		t.Run(engine, func(t *testing.T) {
			harness.ParallelBusy(t)
			flags := append(ServeFlags(), "--http-front", front)
			RunQuick(t, harness.Start(t, harness.Config{Engine: engine, Args: flags}).URL())
		})
	}
}

// TestSuiteBehindALoadBalancer runs the suite as clients reach a server on the internet: by
// HTTPS, through a load balancer with short timeouts, with a token and a policy. The load
// balancer speaks HTTP/2 with the server, which has a certificate, too.
func TestSuiteBehindALoadBalancer(t *testing.T) {
	testtier.LongOnly(t)
	harness.ParallelBusy(t)
	c, balancer := credentials.New(t), harness.Address(t, "127.0.0.1")
	path, _ := certificate.Write(t, t.TempDir())
	flags := slices.Concat(ServeFlags(), c.Flags(), []string{"--tls-cert", path, "--tls-key", path,
		"--public-url", "https://" + balancer, "--trusted-proxies", "127.0.0.1", "--sse-heartbeat", "2s"})
	server := harness.Start(t, harness.Config{Engine: "memory", Args: flags})
	secure := strings.Replace(server.URL(), "http:", "https:", 1)
	RunQuick(t, front.LoadBalancer(t, balancer, c.Token, secure), "NODE_TLS_REJECT_UNAUTHORIZED=0")
}

// TestSuiteBehindACache runs the suite through Varnish, as docs/operate/cdn.md configures it.
func TestSuiteBehindACache(t *testing.T) {
	testtier.LongOnly(t)
	harness.ParallelBusy(t)
	cache := harness.Address(t, "127.0.0.1")
	server := harness.Start(t, harness.Config{Engine: "memory", Args: append(ServeFlags(), "--public-url", "http://"+cache)})
	RunQuick(t, front.Varnish(t, cache, front.Single(server)))
}

// TestSuiteInABucket runs the suite at a bucket's short URLs, which have no subscriptions.
func TestSuiteInABucket(t *testing.T) {
	testtier.LongOnly(t)
	harness.ParallelBusy(t)
	server := harness.Start(t, harness.Config{Engine: "memory", Args: ServeFlags()})
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, server.URL()+strings.TrimSuffix(inBucket, "/"), nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil || response.StatusCode != http.StatusCreated {
		t.Fatalf("create the bucket: %v, %v", response, err)
	}
	response.Body.Close()
	RunQuick(t, rewritten(t, server.URL()), WithoutSubscriptions)
}

// TestSuiteAtTheRootOfABucket runs the suite with subscriptions. The server's usage shows where the
// suite has been.
func TestSuiteAtTheRootOfABucket(t *testing.T) {
	testtier.LongOnly(t)
	harness.ParallelBusy(t)
	server := harness.Start(t, harness.Config{Engine: "memory", Args: ServeFlags()})
	c := wire.New(server.URL())
	if reply, err := c.Do(t.Context(), http.MethodPut, "/suite", nil); err != nil || reply.Status != http.StatusCreated {
		t.Fatalf("create the bucket: %v, %v", reply, err)
	}
	RunAtRoot(t, server.URL(), "/v1/buckets/suite/stream/")
	for bucket, used := range map[string]bool{"/suite": true, "/v1": false} {
		reply, err := c.Do(t.Context(), http.MethodGet, bucket, nil)
		if err != nil || reply.Status != http.StatusOK || strings.Contains(string(reply.Body), `"appends_total":0`) == used {
			t.Errorf("%s: %s, %v", bucket, reply.Body, err)
		}
	}
}

// fromS3 has every byte leave memory as soon as it is in the store, while large bodies still
// have room.
var fromS3 = []string{"--hot-bytes", "256MiB", "--flush-at", "0.00000001", "--evict-at", "0.00000002"}

// TestSuiteFromS3 runs the whole suite against a server whose reads cross all tiers. A read that
// follows its append at once finds the bytes in memory, so how many reads come from S3 depends on
// the machine: 300 to 550 have been seen.
func TestSuiteFromS3(t *testing.T) {
	harness.ParallelBusy(t)
	s3 := s3server.Start(t)
	store := s3.NewStore(t, s3.URL)
	server := harness.Start(t, harness.Config{Args: store.Serve(append(ServeFlags(), fromS3...)...), Env: store.Env})
	Run(t, server.URL())
	if server.Metric("ursula_cold_cache_misses_total") == 0 {
		t.Error("no read came from S3")
	}
	if server.Metric("ursula_store_s3") != 1 {
		t.Error("the metrics hide that S3 charges for requests")
	}
}
