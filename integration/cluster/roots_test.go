package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const acmeRoot = "/v1/buckets/acme/stream/"

// answers sends a JSON request until its outcome is known, and fails unless the reply has a status
// and contains a text.
func answers(t *testing.T, url, method, path, body string, status int, text string, fields ...wire.Field) (reply wire.Reply) {
	t.Helper()
	c := wire.New(url)
	defer c.CloseIdleConnections()
	harness.Await(t, func(ctx context.Context) (err error) {
		for {
			reply, err = c.Do(ctx, method, path, []byte(body), append(fields, wire.Type("application/json"))...)
			if err != nil || !reply.Unsure() || reply.Status == status {
				return err
			}
			if !harness.Sleep(ctx, 50*time.Millisecond) {
				return fmt.Errorf("%s %s: %v: %w", method, path, reply, ctx.Err())
			}
		}
	})
	if reply.Status != status || !strings.Contains(string(reply.Body), text) {
		t.Fatalf("%s %s: %d %s, want %d %s", method, path, reply.Status, reply.Body, status, text)
	}
	return reply
}

// claimWake claims a subscription that has a wake. It returns the body and the token of an ack, and
// the whole claim.
func claimWake(t *testing.T, url, subscription string) (ack string, token wire.Field, claimed string) {
	t.Helper()
	var claim struct {
		WakeID     string `json:"wake_id"`
		Generation int
		Token      string
	}
	reply := answers(t, url, "POST", subscription+"/claim", `{"worker":"w"}`, http.StatusOK, "")
	if err := json.Unmarshal(reply.Body, &claim); err != nil {
		t.Fatalf("claimed %s: %v", reply.Body, err)
	}
	ack = fmt.Sprintf(`{"wake_id":%q,"generation":%d}`, claim.WakeID, claim.Generation)
	return ack, wire.Field{Name: "Authorization", Value: "Bearer " + claim.Token}, string(reply.Body)
}

// TestABucketIsAWholeServer uses deep paths and a subscription through an edge, loses a node, and
// then deletes the bucket and creates it again.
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
	ack, token, claimed := claimWake(t, edge, workers)
	if !strings.Contains(claimed, `"jobs/today/`) || strings.Contains(claimed, "jobs/of/v1") {
		t.Fatalf("claimed %s", claimed)
	}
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

// TestABucketKeepsItsSubscriptionsInARestore also copies the restored bucket, whose deep paths need
// its root.
func TestABucketKeepsItsSubscriptionsInARestore(t *testing.T) {
	harness.Parallel(t)
	store, dir := "dir:"+t.TempDir(), filepath.Join(t.TempDir(), "data")
	lost := harness.Start(t, harness.Config{Args: []string{"--cold", store}})
	const workers = acmeRoot + "__ds/subscriptions/workers"
	answers(t, lost.URL(), "PUT", "/acme", "", http.StatusCreated, "")
	answers(t, lost.URL(), "PUT", acmeRoot+"wakes", "", http.StatusCreated, "")
	answers(t, lost.URL(), "PUT", workers, `{"type":"pull-wake","pattern":"jobs/**","wake_stream":"wakes"}`, http.StatusCreated, "")
	answers(t, lost.URL(), "PUT", acmeRoot+"jobs/of/before", "", http.StatusCreated, "")
	keys := answers(t, lost.URL(), "GET", acmeRoot+"__ds/jwks.json", "", http.StatusOK, "kid")
	harness.Command(t, nil, "ctl", "backup", "create", "b", "--admin", lost.AdminURL(), "--secret-file", lost.AdminSecret())
	lost.Kill()

	harness.Command(t, nil, "ctl", "restore", "--backup", "b", "--from", store, "--data", dir)
	url := harness.Start(t, harness.Config{Dir: dir, Args: []string{"--cold", store}}).URL()
	answers(t, url, "GET", "/acme", "", http.StatusOK, `"subscriptions":1`)
	answers(t, url, "GET", acmeRoot+"__ds/jwks.json", "", http.StatusOK, string(keys.Body))
	answers(t, url, "POST", acmeRoot+"jobs/of/before", "1", http.StatusNoContent, "")
	answers(t, url, "GET", acmeRoot+"wakes?offset=-1&live=long-poll", "", http.StatusOK, "jobs/of/before")
	ack, token, _ := claimWake(t, url, workers)
	answers(t, url, "POST", workers+"/ack", ack, http.StatusOK, "", token)

	harness.Command(t, nil, "stream", "copy", "--prefix", url+acmeRoot+"jobs/", url+acmeRoot+"copies/")
	answers(t, url, "GET", acmeRoot+"copies/of/before", "", http.StatusOK, "[1]")
}
