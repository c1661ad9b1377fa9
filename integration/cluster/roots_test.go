package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ursula/core/base/backoff"
	"ursula/integration/harness"
	"ursula/integration/wire"
)

const acmeRoot = "/v1/buckets/acme/stream/"

// answers sends a JSON request until its outcome is known, and fails unless the reply has a status and contains a text.
func answers(t *testing.T, url, method, path, body string, status int, text string, fields ...wire.Field) (reply wire.Reply) {
	t.Helper()
	c := wire.New(url)
	defer c.Forget()
	harness.Await(t, func(ctx context.Context) (err error) {
		for {
			reply, err = c.Do(ctx, method, path, []byte(body), append(fields, wire.Type("application/json"))...)
			if err != nil || !reply.Unsure() || reply.Status == status {
				return err
			}
			if err := backoff.Sleep(ctx, 50*time.Millisecond); err != nil {
				return fmt.Errorf("%s %s: %v: %w", method, path, reply, err)
			}
		}
	})
	if reply.Status != status || !strings.Contains(string(reply.Body), text) {
		t.Fatalf("%s %s: %d %s, want %d %s", method, path, reply.Status, reply.Body, status, text)
	}
	return reply
}

// TestABucketIsAWholeServer uses deep paths and a subscription through an edge, loses a node, and then deletes the
// bucket and creates it again.
func TestABucketIsAWholeServer(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{Args: smallFlags(), Edges: 1})
	edge := c.Edges()[0].URL()
	const workers, config = acmeRoot + "__ds/subscriptions/workers", `{"type":"pull-wake","pattern":"jobs/**","wake_stream":"pool/of/wakes"}`
	answers(t, edge, "PUT", "/acme", `{}`, http.StatusCreated, "")
	answers(t, edge, "PUT", acmeRoot+"pool/of/wakes", "", http.StatusCreated, "")
	answers(t, edge, "PUT", workers, config, http.StatusCreated, `"id":"workers"`)
	answers(t, edge, "GET", "/acme", "", http.StatusOK, `"subscriptions":1`)
	answers(t, edge, "GET", "__ds/subscriptions", "", http.StatusOK, `"subscriptions":[]`)
	answers(t, edge, "PUT", "jobs/of/v1", "1", http.StatusCreated, "")
	const jobs = 12
	for i := range jobs {
		answers(t, c.Node(1+i%3).URL(), "PUT", fmt.Sprint(acmeRoot, "jobs/today/", i), "1", http.StatusCreated, "")
	}
	answers(t, edge, "PUT", acmeRoot+"forks/of/one", "2", http.StatusCreated, "", wire.Field{Name: "Stream-Forked-From", Value: "jobs/today/1"})
	answers(t, edge, "GET", acmeRoot+"pool/of/wakes?offset=-1&live=long-poll", "", http.StatusOK, `"subscription_id":"workers"`)

	awaitLeader(t, c).Kill()
	measureOne(t, c)
	answers(t, edge, "GET", acmeRoot+"forks/of/one", "", http.StatusOK, "[1,\n2]")
	var claim struct {
		WakeID     string `json:"wake_id"`
		Generation int
		Token      string
		Streams    []struct{ Path string }
	}
	claimed := answers(t, edge, "POST", workers+"/claim", `{"worker":"w"}`, http.StatusOK, `"jobs/today/`)
	if err := json.Unmarshal(claimed.Body, &claim); err != nil || strings.Contains(string(claimed.Body), "jobs/of/v1") {
		t.Fatalf("claimed %s, %v", claimed.Body, err)
	}
	ack := fmt.Sprintf(`{"wake_id":%q,"generation":%d}`, claim.WakeID, claim.Generation)
	token := wire.Field{Name: "Authorization", Value: "Bearer " + claim.Token}
	answers(t, edge, "POST", workers+"/ack", ack, http.StatusOK, "", token)
	answers(t, edge, "POST", "__ds/subscriptions/workers/ack", ack, http.StatusUnauthorized, "TOKEN_INVALID", token)

	answers(t, edge, "DELETE", "/acme?purge=true", "", http.StatusNoContent, "")
	answers(t, edge, "PUT", "/acme", `{"max_bytes":10}`, http.StatusCreated, "")
	if usage := answers(t, edge, "GET", "/acme", "", http.StatusOK, `"streams":0`); strings.Contains(string(usage.Body), "subscriptions") {
		t.Errorf("the new bucket has %s", usage.Body)
	}
	answers(t, edge, "GET", workers, "", http.StatusNotFound, "SUBSCRIPTION_NOT_FOUND")
	answers(t, edge, "POST", workers+"/ack", ack, http.StatusUnauthorized, "TOKEN_INVALID", token)
	answers(t, edge, "PUT", workers, config, http.StatusTooManyRequests, "max_bytes")
}

// TestRootsDuringAnUpgrade has a member of an earlier release, which computes other slots for deep paths.
func TestRootsDuringAnUpgrade(t *testing.T) {
	harness.ParallelBusy(t)
	c := Start(t, Config{Args: smallFlags(), Binary: harness.Earlier(t)})
	const config = `{"type":"pull-wake","pattern":"**","wake_stream":"wakes"}`
	answers(t, c.Node(1).URL(), "PUT", "/acme", "", http.StatusCreated, "")
	answers(t, c.Node(1).URL(), "PUT", "/acme/__ds/old", "1", http.StatusCreated, "")
	answers(t, c.Node(1).URL(), "PUT", "/acme/run/log", "2", http.StatusCreated, "")
	keys := answers(t, c.Node(1).URL(), "GET", "__ds/jwks.json", "", http.StatusOK, "kid")
	for _, node := range c.Nodes() {
		upgrade(node)
		node.AwaitReady()
		url := c.Node(1).URL()
		answers(t, url, "GET", acmeRoot+"run/log", "", http.StatusOK, "[2]")
		answers(t, url, "GET", "/acme/__ds/old", "", http.StatusOK, "[1]")
		if node != c.Node(3) {
			answers(t, url, "PUT", acmeRoot+"a/b/c", "", http.StatusServiceUnavailable, "feature version 4")
			answers(t, url, "PUT", acmeRoot+"__ds/subscriptions/s", config, http.StatusServiceUnavailable, "feature version 4")
		}
	}
	answers(t, c.Node(1).URL(), "PUT", acmeRoot+"a/b/c", "", http.StatusCreated, "")
	answers(t, c.Node(2).URL(), "PUT", acmeRoot+"__ds/subscriptions/s", config, http.StatusCreated, `"path":"a/b/c"`)
	answers(t, c.Node(3).URL(), "GET", "/v1/streams/__ds/jwks.json", "", http.StatusOK, string(keys.Body))
}
