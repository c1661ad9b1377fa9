package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"ursula/integration/lib/wire"
)

// tenant uses all features of a bucket together, in every seed: settings that it draws and changes,
// a State stream with forks, documents, and a subscription whose worker loses claims. It is the
// only writer of its bucket.
type tenant struct {
	*Cluster
	load   *load
	random *rand.Rand

	// ready is set once the bucket has its streams and its subscription, which need a recent
	// feature version.
	ready    bool
	settings map[string]any // the settings sent last
	lossy    bool           // there was retention without compaction, which may drop rows

	rows    map[string]int // by key: the append that has written it last
	pending []rowChange    // the append that is not acknowledged yet
	seq     int
	streams int   // forks and documents so far
	acked   int64 // the highest position that the worker may have acknowledged
	trimmed fold  // the last one that was seen after a trim
}

// fold is the end of a fold, and at most its size.
type fold struct{ at, size int64 }

type rowChange struct {
	Type    string            `json:"type"`
	Key     string            `json:"key"`
	Value   map[string]int    `json:"value"`
	Headers map[string]string `json:"headers"`
}

const (
	tenantBucket = "/tenant"
	tenantRoot   = "/v1/buckets/tenant/stream/"
	tenantWorker = tenantRoot + "__ds/subscriptions/worker"

	// tenantPrefix begins the statistics that count the tenant's checks.
	tenantPrefix = "tenant/"

	checkedRows, checkedFolds, checkedSkip = "rows", "distance of folds", "skipped data"
	checkedWake, checkedQuota              = "repeated wake", "quota"
	checkedDamage                          = "work beside a lost fold"
)

func tenantKinds() []string {
	return []string{checkedRows, checkedFolds, checkedSkip, checkedWake, checkedQuota, checkedDamage}
}

func newTenant(l *load) *tenant {
	return &tenant{Cluster: l.cluster, load: l, random: l.cluster.Plan.Rand("tenant"), rows: map[string]int{}}
}

// run works until ctx ends, which is when the faults do. Then it checks what only a healthy cluster
// must do.
func (t *tenant) run(ctx context.Context) {
	for sleep(ctx, between(t.random, 100*time.Millisecond, 3*time.Second)) {
		if err := t.step(); err != nil {
			t.Fail(fmt.Errorf("tenant, with %v: %w", t.settings, err))
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	if t.ready && !t.Failed() {
		if err := t.audit(ctx); err != nil {
			t.Fail(fmt.Errorf("tenant, with %v: %w", t.settings, err))
		}
	}
}

// try sends a request once. ok is false without a definite answer.
func (t *tenant) try(method, path string, body any, fields ...wire.Field) (_ wire.Reply, ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	content, binary := body.([]byte)
	if !binary && body != nil {
		content, _ = json.Marshal(body)
		fields = append(fields, wire.Type(map[bool]string{false: "application/json", true: "application/merge-patch+json"}[method == http.MethodPatch]))
	}
	reply, err := pick(t.random, *t.load.serving.Load()...).Wire().Do(ctx, method, path, content, fields...)
	return reply, err == nil && !reply.Unsure() && !reply.Stale() && reply.Status != http.StatusRequestTimeout
}

// create makes one attempt to create something, and reports whether it exists.
func (t *tenant) create(path string, body any, fields ...wire.Field) bool {
	reply, ok := t.try(http.MethodPut, path, body, fields...)
	return ok && (reply.OK() || reply.Status == http.StatusConflict)
}

func (t *tenant) step() error {
	if !t.ready {
		t.ready = t.create(tenantBucket, nil) && t.create(tenantRoot+"state", []int{}) && t.create(tenantRoot+"wakes", []int{}) &&
			t.create(tenantWorker, map[string]any{"type": "pull-wake", "pattern": "docs/*", "streams": []string{"state"}, "wake_stream": "wakes", "lease_ttl_ms": 5000})
		return nil
	}
	switch choice := t.random.IntN(20); {
	case choice < 2 || t.settings == nil:
		t.configure(t.draw())
	case choice < 10:
		return t.append(1 + t.random.IntN(40))
	case choice < 13:
		return t.checkRows("state")
	case choice < 15:
		return t.checkFolds()
	case choice < 16:
		return t.fork()
	case choice < 17:
		t.streams++
		t.create(fmt.Sprint(tenantRoot, "docs/", t.streams), fmt.Appendf(nil, "\x09docs/%04d", t.streams), wire.Type("application/octet-stream"))
	default:
		_, err := t.work(t.random.IntN(3) > 0)
		return err
	}
	return nil
}

// draw returns a patch with every setting.
func (t *tenant) draw() map[string]any {
	s := map[string]any{}
	for _, setting := range []struct {
		name   string
		values []any
	}{
		{"ttl_seconds", []any{nil, 5, 3600}}, {"keep_bytes", []any{nil, 100, 20_000}}, {"keep_days", []any{nil, nil, 1}},
		{"max_streams", []any{nil, nil, 8}}, {"max_bytes", []any{nil, 30_000, 200_000}}, {"public_read", []any{nil, true}},
		{"message_offsets", []any{nil, true}}, {"compact_state", []any{nil, true, true, true, true}}, {"yjs", []any{nil, true}},
	} {
		s[setting.name] = pick(t.random, setting.values...)
	}
	return s
}

func (t *tenant) configure(settings map[string]any) bool {
	t.settings, t.lossy = settings, t.lossy || settings["keep_bytes"] != nil && settings["compact_state"] == nil
	reply, ok := t.try(http.MethodPatch, tenantBucket, settings)
	return ok && reply.OK()
}

// changes returns writes and deletes of 60 rows, whose fold has about 4 KB. The type of a row names
// its stream.
func (t *tenant) changes(stream string, n, version int) (changes []rowChange) {
	for range n {
		operation := pick(t.random, "insert", "update", "update", "upsert", "delete")
		changes = append(changes, rowChange{stream, fmt.Sprint(t.random.IntN(60)), map[string]int{"v": version}, map[string]string{"operation": operation}})
	}
	return changes
}

func applied(rows map[string]int, changes []rowChange) map[string]int {
	next := map[string]int{}
	maps.Copy(next, rows)
	for _, c := range changes {
		if next[c.Key] = c.Value["v"]; c.Headers["operation"] == "delete" {
			delete(next, c.Key)
		}
	}
	return next
}

// append makes one attempt at the pending append, or at a new one.
func (t *tenant) append(n int) error {
	if t.pending == nil {
		t.pending = t.changes("state", n, t.seq)
	}
	switch reply, ok := t.try(http.MethodPost, tenantRoot+"state", t.pending, wire.Producer("tenant", 0, t.seq)...); {
	case !ok, reply.Status == http.StatusTooManyRequests:
	case reply.OK():
		t.rows, t.pending, t.seq = applied(t.rows, t.pending), nil, t.seq+1
	default:
		return fmt.Errorf("an append gets %v", reply)
	}
	return nil
}

// checkRows checks what a new reader of the stream gets, or of a new fork.
func (t *tenant) checkRows(name string) error {
	reply, ok := t.try(http.MethodGet, tenantRoot+name+"?offset=-1", nil)
	if !ok || reply.OK() && !reply.UpToDate() {
		return nil
	}
	var changes []rowChange
	err := json.Unmarshal(reply.Body, &changes)
	got, partial := applied(nil, changes), t.lossy && position(reply, "Retained") > 0
	foreign := slices.ContainsFunc(changes, func(c rowChange) bool { return c.Type != "state" })
	if err != nil || foreign || !slices.ContainsFunc([]map[string]int{t.rows, applied(t.rows, t.pending)}, func(want map[string]int) bool {
		want = maps.Clone(want)
		maps.DeleteFunc(want, func(key string, _ int) bool { _, has := got[key]; return partial && !has })
		return maps.Equal(got, want)
	}) {
		return fmt.Errorf("%s has the rows %v, want %v: %v", name, got, t.rows, reply)
	}
	t.Count(tenantPrefix+checkedRows, 1)
	return nil
}

// position returns that of an offset in a header, or 0.
func position(reply wire.Reply, header string) int64 {
	at, _ := wire.Position(reply.Header.Get("Stream-" + header + "-Offset"))
	return at
}

func (t *tenant) fork() error {
	t.streams++
	name := fmt.Sprint("forks/", t.streams)
	if reply, ok := t.try(http.MethodPut, tenantRoot+name, nil, wire.Field{Name: "Stream-Forked-From", Value: "state"}); ok && reply.OK() {
		return t.checkRows(name)
	}
	return nil
}

// checkFolds checks that background writes follow appends: between two folds lie at least as many
// bytes as the first one has. A trimmed stream never begins again.
func (t *tenant) checkFolds() error {
	reply, ok := t.try(http.MethodGet, tenantRoot+"state?offset=-1&max_bytes=1", nil)
	at, last := position(reply, "Compacted"), t.trimmed
	if !ok || position(reply, "Retained") == 0 || at <= last.at {
		return nil
	}
	if t.trimmed = (fold{at, at - position(reply, "Next")}); at-last.at < last.size {
		return fmt.Errorf("a fold of %d bytes was written again after %d bytes of appends", last.size, at-last.at)
	}
	if last.size > 0 {
		t.Count(tenantPrefix+checkedFolds, 1)
	}
	return nil
}

// work claims the subscription, checks the cursor of the State stream, and perhaps acknowledges
// everything. It reports whether nothing is pending afterwards.
func (t *tenant) work(finishes bool) (idle bool, _ error) {
	before, _ := t.try(http.MethodHead, tenantRoot+"state", nil)
	reply, ok := t.try(http.MethodPost, tenantWorker+"/claim", map[string]string{"worker": "w"})
	var claim struct {
		WakeID     string `json:"wake_id"`
		Generation int
		Token      string
		Streams    []struct {
			Path    string
			Acked   string `json:"acked_offset"`
			Tail    string `json:"tail_offset"`
			Skipped int64  `json:"skipped_bytes"`
		}
	}
	if !ok || !reply.OK() || json.Unmarshal(reply.Body, &claim) != nil {
		return strings.Contains(string(reply.Body), "NO_PENDING_WORK"), nil
	}
	var acks []map[string]string
	for _, s := range claim.Streams {
		if acks = append(acks, map[string]string{"stream": s.Path, "offset": s.Tail}); s.Path != "state" {
			continue
		}
		acked, _ := wire.Position(s.Acked)
		if acked < position(before, "Retained") || acked-s.Skipped > t.acked {
			return false, fmt.Errorf("a claim has %+v; the stream began at %d, and the worker is at %d", s, position(before, "Retained"), t.acked)
		}
		if s.Skipped > 0 {
			t.Count(tenantPrefix+checkedSkip, 1)
		}
		if t.acked = max(t.acked, acked); finishes {
			t.acked, _ = wire.Position(s.Tail)
		}
	}
	if finishes {
		t.try(http.MethodPost, tenantWorker+"/ack", map[string]any{"wake_id": claim.WakeID, "generation": claim.Generation, "acks": acks, "done": true},
			wire.Field{Name: "Authorization", Value: "Bearer " + claim.Token})
	}
	return false, nil
}
