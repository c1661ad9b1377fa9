package cluster

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

func quickCheckpoints() []string {
	return []string{"--groups", "3", "--cold-interval", "1s", "--hot-bytes", "2MiB", "--max-body", "512KiB", "--segment-bytes", "2MiB"}
}

func accessDenied() s3proxy.Rule {
	return s3proxy.Rule{Fault: s3proxy.Refuse(http.StatusForbidden, "AccessDenied")}
}

// isolateStore restarts a node, as the build under test, with a path to S3 of its own.
func isolateStore(t *testing.T, node *Node, s3 *s3server.Server) *s3proxy.Proxy {
	t.Helper()
	proxy := s3proxy.Start(t, s3)
	node.Kill()
	node.WithBinary(os.Getenv(harness.BinaryVar)).WithArgs(append(slices.Clone(node.args), "--s3-endpoint", proxy.URL)...)
	node.Restart()
	return proxy
}

// awaitVerdict returns when `ursula ctl cluster status` prints a text.
func awaitVerdict(t *testing.T, node *Node, want string, flags ...string) {
	t.Helper()
	harness.Await(t, func(ctx context.Context) error {
		args := append([]string{"ctl", "cluster", "status", "--admin", node.AdminURL()}, flags...)
		out, err := exec.CommandContext(ctx, os.Getenv(harness.BinaryVar), args...).CombinedOutput()
		if !strings.Contains(string(out), want) {
			time.Sleep(250 * time.Millisecond) // each attempt is a process
			return fmt.Errorf("want %q in (%v)\n%s", want, err, out)
		}
		return nil
	})
}

func awaitMetric(t *testing.T, node *Node, name string, ok func(float64) bool) {
	t.Helper()
	harness.Await(t, func(context.Context) error {
		if value := node.Metric(name); !ok(value) {
			time.Sleep(250 * time.Millisecond) // scrapes are not cheap
			return fmt.Errorf("node %d: %s is %v", node.ID, name, value)
		}
		return nil
	})
}

func equals(want float64) func(float64) bool { return func(v float64) bool { return v == want } }

// awaitEvenLeaders returns when each of three nodes leads one of three groups.
func awaitEvenLeaders(t *testing.T, c *Cluster) {
	t.Helper()
	for _, node := range c.Nodes() {
		awaitMetric(t, node, "ursula_groups_leading", equals(1))
	}
}

// fillStreams writes more than the nodes' memory holds, to streams of all groups.
func fillStreams(t *testing.T, node *Node, prefix string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	for i := range 24 {
		name := fmt.Sprintf("%s-%d", prefix, i)
		all[name] = bytes.Repeat([]byte(name), 300_000/len(name))
		harness.Await(t, func(ctx context.Context) error {
			if reply, err := wire.NewPatient(node.URL()).Create(ctx, name, all[name]); err != nil || !reply.OK() {
				return fmt.Errorf("create %s: %d, %v", name, reply.Status, err)
			}
			return nil
		})
	}
	return all
}

// requireStreams reads each stream with one request, which is not repeated.
func requireStreams(t *testing.T, node *Node, all map[string][]byte) {
	t.Helper()
	for name, want := range all {
		if status, got := readOnce(t, node, name); !bytes.Equal(got, want) {
			t.Fatalf("%s at %d: status %d, %d of %d bytes: %.200s", name, node.ID, status, len(got), len(want), got)
		}
	}
}

func readOnce(t *testing.T, node *Node, name string) (status int, body []byte) {
	t.Helper()
	reply, err := http.Get(node.URL() + wire.Root + name)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	var b bytes.Buffer
	if _, err := b.ReadFrom(reply.Body); err != nil {
		t.Fatal(err)
	}
	return reply.StatusCode, b.Bytes()
}

// TestANodeWithoutItsStoreHandsOff keeps appends and reads going, and gets its leadership back
// afterwards. Members of the earlier release must not give it back sooner.
func TestANodeWithoutItsStoreHandsOff(t *testing.T) {
	t.Parallel()
	for name, others := range map[string]string{"this build": "", "earlier build": harness.Earlier(t)} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			s3 := s3server.Start(t)
			c := Start(t, Config{S3: s3, Args: quickCheckpoints(), Binary: others})
			denied := c.Node(3)
			proxy := isolateStore(t, denied, s3)
			awaitEvenLeaders(t, c)
			awaitVerdict(t, denied, "\nhealthy\n")

			proxy.Set(accessDenied())
			all := fillStreams(t, c.Node(1), "during")
			awaitMetric(t, denied, "ursula_groups_leading", equals(0))
			awaitMetric(t, denied, "ursula_store_failing", equals(1))
			awaitVerdict(t, denied, "\nnot healthy: node 3: the object store has been failing since")
			awaitVerdict(t, denied, `"healthy": false`, "--json")
			won := denied.Metric("ursula_elections_won_total")
			fillStreams(t, denied, "more")
			requireStreams(t, denied, all)

			proxy.Set()
			awaitVerdict(t, denied, "object store recovering")
			if now := denied.Metric("ursula_elections_won_total"); now != won {
				t.Errorf("it became a leader %v times before it had recovered", now-won)
			}
			awaitEvenLeaders(t, c)
			awaitVerdict(t, denied, "\nhealthy\n")
		})
	}
}

// storeLag is the largest that a living node reports.
func storeLag(c *Cluster) (seconds float64) {
	for _, node := range c.Nodes() {
		if node.Alive() {
			seconds = max(seconds, node.Metric("ursula_store_lag_seconds"))
		}
	}
	return seconds
}

func awaitStoreLag(t *testing.T, c *Cluster, ok func(float64) bool) {
	t.Helper()
	harness.Await(t, func(context.Context) error {
		if lag := storeLag(c); !ok(lag) {
			time.Sleep(250 * time.Millisecond) // scrapes are not cheap
			return fmt.Errorf("the store lags by %v s", lag)
		}
		return nil
	})
}

// TestAnOutageOfTheStoreForAll moves no leadership, keeps the age of the oldest change over a
// restart of all nodes, and lets an operator roll out working settings.
func TestAnOutageOfTheStoreForAll(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	s3 := s3server.Start(t)
	c := Start(t, Config{S3: s3, Args: quickCheckpoints()})
	awaitEvenLeaders(t, c)
	awaitVerdict(t, c.Node(1), "\nhealthy\n")
	fillStreams(t, c.Node(1), "before")
	awaitStoreLag(t, c, equals(0))
	changes := c.Node(1).Metric("ursula_leader_changes_total")

	c.Store.Proxy.Set(accessDenied())
	began := time.Now()
	if reply, err := wire.NewPatient(c.Node(1).URL()).Create(t.Context(), "unstored", []byte("x")); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	acknowledged := time.Now()
	for _, node := range c.Nodes() {
		awaitMetric(t, node, "ursula_store_failing", equals(1))
	}
	if now := c.Node(1).Metric("ursula_leader_changes_total"); now != changes {
		t.Errorf("%v leaderships have moved", now-changes)
	}
	requireAge := func(when string) {
		t.Helper()
		least := time.Since(acknowledged).Truncate(time.Second).Seconds()
		// A leadership may be on its way between two scrapes.
		awaitStoreLag(t, c, func(lag float64) bool {
			if lag != 0 && (lag < least || lag > time.Since(began).Seconds()+1) {
				t.Fatalf("%s: the lag is %v s, and the change is %v old", when, lag, time.Since(began))
			}
			return lag != 0
		})
	}
	requireAge("in the outage")
	for _, node := range c.Nodes() {
		node.Kill()
	}
	for _, node := range c.Nodes() {
		node.Relaunch()
	}
	c.AwaitReady()
	requireAge("after a restart of all nodes")

	working := s3proxy.Start(t, s3)
	for _, node := range c.Nodes() {
		awaitMetric(t, node, "ursula_store_failing", equals(1))
		node.WithArgs(append(slices.Clone(node.args), "--s3-endpoint", working.URL)...)
	}
	s, o := supervise(t, c, nil), newOperator(t, c)
	o.plan(3)
	o.rollout(carry("run")...)
	s.dismiss()
	awaitVerdict(t, c.Node(1), "\nhealthy\n")
	awaitStoreLag(t, c, equals(0))
}

// TestAnEdgeWithoutItsStoreAsksTheNodes reads open streams, which nodes plan, and closed ones,
// which the edge reads from the manifest.
func TestAnEdgeWithoutItsStoreAsksTheNodes(t *testing.T) {
	harness.Parallel(t)
	s3 := s3server.Start(t)
	c := Start(t, Config{S3: s3, Args: quickCheckpoints()})
	refused, slow := fillStreams(t, c.Node(1), "refused"), fillStreams(t, c.Node(1), "slow")
	for name := range refused {
		if strings.HasSuffix(name, "1") {
			closeStream(t, c.Node(1), name)
		}
	}
	fillStreams(t, c.Node(1), "filler")
	proxy := s3proxy.Start(t, s3)
	edge := c.StartEdge(t, "--s3-endpoint", proxy.URL)

	proxy.Set(s3proxy.Rule{Fault: s3proxy.Hold(t.Context().Done())})
	requireStreams(t, edge, slow)
	proxy.Set(accessDenied())
	requireStreams(t, edge, refused)
	awaitMetric(t, edge, "ursula_store_failing", equals(1))
	proxy.Set()
	awaitMetric(t, edge, "ursula_store_failing", equals(0))
}

func closeStream(t *testing.T, node *Node, name string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, node.URL()+wire.Root+name, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Stream-Closed", "true")
	reply, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	if reply.Body.Close(); reply.StatusCode != http.StatusNoContent {
		t.Fatalf("close %s: %s", name, reply.Status)
	}
}
