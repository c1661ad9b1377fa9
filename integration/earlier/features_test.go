package earlier

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path"
	"strings"

	"ursula/integration/lib/wire"
)

// This file has what archives contain from release 0.4 on.

// bucket returns the path of one of the folder's buckets.
func (w writer) bucket(kind string) string {
	return "/" + kind + "-" + strings.TrimSuffix(w.folder, "/")
}

// in returns a writer for the root of one of the folder's buckets.
func (w writer) in(kind string) writer {
	w.folder = "/v1/buckets" + w.bucket(kind) + "/stream/"
	return w
}

func (w writer) newBucket(kind, settings string) writer {
	w.t.Helper()
	w.must(w.client.Create(w.t.Context(), w.bucket(kind), []byte(settings), jsonType))
	return w.in(kind)
}

// featurePaths are the URLs that show what fillFeatures has written.
func (w writer) featurePaths() []string {
	folded, trimmed, apps, jobs := w.in("folded").folder, w.in("trimmed").folder, w.in("apps").folder, w.in("jobs").folder
	return []string{
		folded + "rows", trimmed + "rows", trimmed + "fork", apps + "log", apps + "doc", apps + "__ds/snapshot/doc",
		jobs + "work/1/of/many", jobs + subscriptions + "workers", jobs + "__ds/jwks.json",
		w.folder + "identified", w.subscription() + finishedSuffix, w.subscription() + skippedSuffix, w.subscription() + attemptedSuffix,
	}
}

func (w writer) fillFeatures() {
	w.t.Helper()
	w.create("identified", "known by more than its name", wire.Field{Name: "Stream-Identity", Value: "kept-1"})
	w.append("identified", ", once", wire.Producer("__ds-tmp-writer", 0, 0)...)
	w.folds()
	w.applications()
	jobs := w.newBucket("jobs", "{}")
	jobs.create("pool/of/wakes", "", jsonType)
	jobs.create(subscriptions+"workers", `{"type":"pull-wake","pattern":"work/**","wake_stream":"pool/of/wakes"}`, jsonType)
	jobs.create("work/1/of/many", "to do")
	w.awaitLink(jobs.folder+subscriptions+"workers", "work/1")
	w.finish()
	w.skip()
	w.attempt()
}

// rows returns State messages that overwrite five rows again and again.
func rows(count int) string {
	all := make([]string, count)
	for n := range all {
		all[n] = fmt.Sprintf(`{"type":"t","key":"%d","value":{"n":%d},"headers":{"operation":"update"}}`, n%5, n)
	}
	return "[" + strings.Join(all, ",") + "]"
}

// folds writes a folded stream with its whole history, one that is trimmed, and a fork that
// inherits its fold. Each ends with too little for another fold, so the server has nothing left to
// do with them.
func (w writer) folds() {
	w.t.Helper()
	folded, trimmed := w.newBucket("folded", `{"compact_state":true}`), w.newBucket("trimmed", `{"compact_state":true,"keep_bytes":1}`)
	for _, w := range []writer{folded, trimmed} {
		end := w.create("rows", rows(100), jsonType).Next()
		w.awaitHead("rows", func(h http.Header) bool { return h.Get("Stream-Compacted-Offset") == end })
	}
	trimmed.awaitHead("rows", func(h http.Header) bool {
		position, _ := wire.Position(h.Get("Stream-Retained-Offset"))
		return position > 0
	})
	w.must(w.client.Do(w.t.Context(), http.MethodPatch, w.bucket("trimmed"), []byte(`{"keep_bytes":null}`), wire.Type("application/merge-patch+json")))
	folded.append("rows", rows(1), jsonType)
	trimmed.create("fork", rows(1), append(wire.ForkOf(trimmed.folder+"rows", trimmed.append("rows", rows(2), jsonType).Next(), 0), jsonType)...)
}

func (w writer) awaitHead(name string, holds func(http.Header) bool) {
	w.t.Helper()
	await(w.t, func() bool { return holds(w.must(w.client.Head(w.t.Context(), w.folder+name)).Header) })
}

// applications writes streams whose reads depend on the settings of their bucket.
func (w writer) applications() {
	w.t.Helper()
	apps := w.newBucket("apps", `{"message_offsets":true,"yjs":true}`)
	apps.create("log", rows(2), jsonType)
	apps.append("log", rows(1), jsonType)
	at := "?offset=" + apps.create("doc", "\x03one").Next()
	apps.append("doc", "\x03two")
	apps.create("__ds/snapshot/doc"+at, "snapshot")
	apps.create("__ds/retention/doc"+at, "")
}

func (w writer) awaitLink(subscription, path string) {
	w.t.Helper()
	await(w.t, func() bool {
		return strings.Contains(string(w.must(w.client.Do(w.t.Context(), http.MethodGet, subscription, nil)).Body), path)
	})
}

const (
	finishedSuffix = "-finished"
	finishedJobs   = 257 // one more than a subscription lists before it keeps marks instead
)

// claim is a worker's lease of a subscription.
type claim struct {
	WakeID     string `json:"wake_id"`
	Generation int    `json:"generation"`
	Token      string `json:"token"`
	Streams    []struct {
		Path       string          `json:"path"`
		Acked      string          `json:"acked_offset"`
		Tail       string          `json:"tail_offset"`
		HasPending bool            `json:"has_pending"`
		Attempt    json.RawMessage `json:"attempt"`
	} `json:"streams"`
}

// claim waits until a subscription has work.
func (w writer) claim(subscription string) claim {
	w.t.Helper()
	return w.claimWith(subscription, `{"worker":"w"}`)
}

func (w writer) claimWith(subscription, request string) (c claim) {
	w.t.Helper()
	await(w.t, func() bool {
		reply, err := w.client.Append(w.t.Context(), subscription+"/claim", []byte(request), jsonType)
		return err == nil && reply.OK() && json.Unmarshal(reply.Body, &c) == nil
	})
	return c
}

// finish has a worker finish so many streams that its subscription keeps marks of them.
func (w writer) finish() {
	w.t.Helper()
	subscription := w.subscription() + finishedSuffix
	w.must(w.client.Create(w.t.Context(), subscription,
		fmt.Appendf(nil, `{"type":"pull-wake","pattern":"%sdone/*","wake_stream":"%swakes"}`, w.folder, w.folder), jsonType))
	for i := range finishedJobs {
		w.create(fmt.Sprint("done/", i), "x", wire.Closing())
	}
	for acked := make(map[string]bool); len(acked) < finishedJobs; {
		c := w.claim(subscription)
		var acks []string
		for _, s := range c.Streams {
			acked[s.Path], acks = true, append(acks, fmt.Sprintf(`{"stream":%q,"offset":%q}`, s.Path, s.Tail))
		}
		report := fmt.Appendf(nil, `{"wake_id":%q,"generation":%d,"acks":[%s],"done":true}`, c.WakeID, c.Generation, strings.Join(acks, ","))
		w.must(w.client.Append(w.t.Context(), subscription+"/ack", report, jsonType, wire.Field{Name: "Authorization", Value: "Bearer " + c.Token}))
	}
	await(w.t, func() bool {
		return strings.Count(string(w.must(w.client.Do(w.t.Context(), http.MethodGet, subscription, nil)).Body), `"path"`) < finishedJobs
	})
}

// requireFinished adds a job. The worker gets none of those again that it had finished.
func (w writer) requireFinished(subscription string) {
	w.t.Helper()
	job := strings.TrimSuffix(strings.TrimPrefix(subscription, subscriptions), finishedSuffix) + "/done/new"
	w.create(job, "x")
	var pending []string
	for _, s := range w.claim(subscription).Streams {
		if s.HasPending {
			pending = append(pending, s.Path)
		}
	}
	if len(pending) != 1 || pending[0] != job {
		w.t.Errorf("%s has the work %v, want only %s", subscription, pending, job)
	}
}

const (
	skippedSuffix = "-skipped"
	skippedBytes  = `"skipped_bytes":7`
)

// skip trims a job before a worker has acknowledged it. From release 0.5 on, the subscription's
// link records that.
func (w writer) skip() {
	w.t.Helper()
	subscription := w.subscription() + skippedSuffix
	w.must(w.client.Create(w.t.Context(), subscription,
		fmt.Appendf(nil, `{"type":"pull-wake","pattern":"%slate/*","wake_stream":"%swakes"}`, w.folder, w.folder), jsonType))
	job := w.folder + "late/1?offset=" + w.create("late/1", "trimmed").Next()
	w.append("late/1", "retained")
	w.awaitLink(subscription, "late/1")
	w.must(w.client.Create(w.t.Context(), "__ds/snapshot/"+job, []byte("state")))
	w.must(w.client.Create(w.t.Context(), "__ds/retention/"+job, nil))
	c := w.claim(subscription)
	w.must(w.client.Append(w.t.Context(), subscription+"/release", fmt.Appendf(nil, `{"wake_id":%q,"generation":%d}`, c.WakeID, c.Generation),
		jsonType, wire.Field{Name: "Authorization", Value: "Bearer " + c.Token}))
	w.awaitLink(subscription, skippedBytes)
}

const (
	attemptedSuffix = "-attempted"
	failedAttempt   = `"count":3,"crashes":1,"error":"no luck"`
)

// attempt leaves what the worker extension stores from release 0.6 on: an acknowledged close, a
// pending one, a failed attempt, and a lease of the worker's own length. That lease is still held
// in the archive, and expires soon afterwards.
func (w writer) attempt() {
	w.t.Helper()
	subscription, jobs := w.subscription()+attemptedSuffix, w.folder+"tried/"
	w.must(w.client.Create(w.t.Context(), subscription,
		fmt.Appendf(nil, `{"type":"pull-wake","pattern":"%s*","wake_stream":"%swakes"}`, jobs, w.folder), jsonType))
	end := w.create("tried/handled", "x", wire.Closing()).Next()
	tail := w.create("tried/unhandled", "x", wire.Closing()).Next()
	start := w.create("tried/failed", "").Next()
	w.append("tried/failed", "x")
	w.awaitLink(subscription, `"backlog":{"streams":3,`)
	c := w.claimWith(subscription, `{"worker":"w","lease_ttl_ms":20000,"report_closes":true}`)
	report := fmt.Appendf(nil, `{"wake_id":%q,"generation":%d,"list":true,
		"acks":[{"stream":%q,"offset":%q,"closed":true},{"stream":%q,"offset":%q}],
		"attempts":[{"stream":%q,"offset":%q,%s}]}`,
		c.WakeID, c.Generation, jobs+"handled", end, jobs+"unhandled", tail, jobs+"failed", start, failedAttempt)
	w.must(w.client.Append(w.t.Context(), subscription+"/ack", report, jsonType, wire.Field{Name: "Authorization", Value: "Bearer " + c.Token}))
	w.awaitLink(subscription, failedAttempt)
}

// requireAttempted claims the work that attempt has left.
func (w writer) requireAttempted(subscription string) {
	w.t.Helper()
	attempts := make(map[string]string)
	for _, s := range w.claimWith(subscription, `{"worker":"w","report_closes":true}`).Streams {
		if s.HasPending {
			attempts[path.Base(s.Path)] = string(s.Attempt)
		}
	}
	if want := map[string]string{"failed": "{" + failedAttempt + "}", "unhandled": ""}; !maps.Equal(attempts, want) {
		w.t.Errorf("%s has the work and attempts %q, want %q", subscription, attempts, want)
	}
}
