package earlier

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// reference is the release whose restore defines the result.
const reference = "0.9"

// remains are the inputs of a restore.
type remains struct {
	store    string // a directory; "": none
	survivor string // a data directory, which makes the restore a recovery; "": none
	moves    bool   // the cluster continues in another store
	flags    []string
}

// TestArchivesAreRestoredAsBefore restores and recovers the archives with release 0.9 and with
// today's build, and compares the results.
func TestArchivesAreRestoredAsBefore(t *testing.T) {
	t.Parallel()
	for _, name := range archives(t) {
		if !readByReference(name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			dir := unpack(t, name)
			bucket := filepath.Join(dir, "bucket")
			t.Run("roots", func(t *testing.T) { restoreWithBoth(t, remains{store: bucket}) })
			if isReference := strings.HasPrefix(harness.Commit(reference), name); !testtier.Scale(isReference, true) {
				return
			}
			t.Run("backup", func(t *testing.T) {
				want, got := restoreWithBoth(t, remains{store: bucket, moves: true, flags: []string{"--backup", "kept"}})
				serveBoth(t, want, got)
			})
			t.Run("disk", func(t *testing.T) { restoreWithBoth(t, remains{survivor: filepath.Join(dir, "data")}) })
		})
	}
}

// readByReference reports whether an archive is not of a later release.
func readByReference(archive string) bool {
	releases := harness.Releases()
	position := func(commit string) int {
		return slices.IndexFunc(releases, func(r harness.Released) bool { return strings.HasPrefix(r.Commit, commit) })
	}
	return position(archive) <= position(harness.Commit(reference))
}

// TestTangledForksAreRestoredAsBefore does the same with stores whose groups do not fit together.
func TestTangledForksAreRestoredAsBefore(t *testing.T) {
	harness.ParallelBusy(t)
	h := writeTangle(t)
	partial := []string{"--partial"}
	for _, c := range []struct {
		name   string
		from   remains
		report string // shows that the case has the intended effect
		served bool
	}{
		{"roots and deletions", remains{store: h.crashed}, "stay deleted", false},
		{"backup", remains{store: h.crashed, moves: true, flags: []string{"--backup", "busy"}}, "", false},
		{"disk", remains{store: h.crashed, survivor: h.disk}, "", true},
		{"two disks", remains{survivor: h.olderDisk, store: h.crashed, flags: []string{"--data", h.disk}}, "", false},
		{"old even groups", remains{store: mixRoots(t, h.second, h.first, 0, 2)}, "skipped", true},
		{"old odd groups", remains{store: mixRoots(t, h.second, h.first, 1, 3), flags: partial}, "trimmed: the fork", true},
		{"two histories", remains{store: mixRoots(t, h.rewritten, h.second, 1, 2), flags: partial}, "trimmed: the fork", false},
		{"lost object", remains{store: withoutObjects(t, h.second, lostText), flags: partial}, "lost:", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			want, got := restoreWithBoth(t, c.from)
			if !strings.Contains(want.report, c.report) {
				t.Errorf("the report lacks %q:\n%s", c.report, want.report)
			}
			if !slices.ContainsFunc(want.groups, func(g groupState) bool { return len(g.entries) > restoreBatch }) {
				t.Error("no group is large enough for the restore's index")
			}
			if testtier.Scale(c.served, c.name != "lost object") {
				serveBoth(t, want, got)
			}
		})
	}
}

// restoreWithBoth requires that both programs report the same, and create the same state.
func restoreWithBoth(t *testing.T, from remains) (want, got restored) {
	t.Helper()
	release := harness.Release(t, reference)
	want = from.restore(t, func(args []string) (string, error) { return harness.TryCommandOf(t.Context(), release, nil, args...) })
	got = from.restore(t, func(args []string) (string, error) { return harness.TryCommand(t.Context(), nil, args...) })
	requireSameFacts(t, want.facts(t), got.facts(t))
	got.requireNewIncarnations(t)
	// Today's report may have further lines, such as its progress.
	rest := strings.Split(got.report, "\n")
	for line := range strings.SplitSeq(want.report, "\n") {
		i := slices.Index(rest, line)
		if i < 0 {
			t.Fatalf("today's report lacks %q:\n%s", line, got.report)
		}
		rest = rest[i+1:]
	}
	return want, got
}

// restore runs a program on copies of the remains.
func (from remains) restore(t *testing.T, run func(args []string) (string, error)) restored {
	t.Helper()
	dir := t.TempDir()
	r := restored{data: filepath.Join(dir, "data")}
	args := []string{"ctl", "restore", "--data", r.data}
	if from.survivor != "" {
		args = []string{"ctl", "recover", "--into", r.data, "--data", copyDir(t, from.survivor, filepath.Join(dir, "survivor"))}
	}
	if from.store != "" {
		r.store = "dir:" + copyDir(t, from.store, filepath.Join(dir, "store"))
		args = append(args, "--from", r.store, "--force")
	}
	if from.moves {
		r.store = "dir:" + filepath.Join(dir, "target")
		args = append(args, "--to", r.store)
	}
	r.began = time.Now().UnixMilli()
	report, err := run(append(args, from.flags...))
	if err != nil {
		t.Fatal(err)
	}
	r.ended = time.Now().UnixMilli()
	// The widths of the columns depend on the length of dir.
	r.report = columnGap.ReplaceAllString(strings.ReplaceAll(report, dir, "DIR"), " ")
	r.groups = readGroups(t, r.data)
	return r
}

func copyDir(t *testing.T, from, to string) string {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

// serveBoth starts today's build on both results, and compares its answers. It does so again after
// it has deleted all forks.
func serveBoth(t *testing.T, want, got restored) {
	t.Helper()
	wantBefore, wantAfter := serve(t, want)
	gotBefore, gotAfter := serve(t, got)
	requireSameFacts(t, wantBefore, gotBefore)
	requireSameFacts(t, wantAfter, gotAfter)
}

// serve reads the streams before and after the deletion of all forks, which must free every deleted
// source.
func serve(t *testing.T, r restored) (before, after map[string]string) {
	t.Helper()
	server := harness.Start(t, harness.Config{Dir: r.data, Args: []string{"--cold", r.store, "--drill"}})
	defer server.Kill()
	w := writer{t: t, client: wire.New(server.URL())}
	var read, forks, hidden []string
	for name, e := range r.entries() {
		bucket, path, _ := strings.Cut(name, "/")
		url := urlOf(bucket, path)
		switch {
		case strings.Contains(name, "\x00"), strings.Contains(name, filler), e.TTL >= 0 && e.TTL < 60:
			continue // internal, uniform, or about to expire
		case e.has(flagHidden), e.ExpiresAt != 0 && e.ExpiresAt < r.began:
			hidden = append(hidden, url)
		case e.has(flagFork):
			forks = append(forks, url)
		}
		read = append(read, url)
	}
	before = w.describeAnswers(read)
	for _, url := range forks {
		w.must(w.client.Delete(t.Context(), url))
	}
	for _, url := range slices.Concat(hidden, forks) {
		harness.Await(t, func(ctx context.Context) error {
			reply, err := w.client.Head(ctx, url)
			if err == nil && reply.Status != http.StatusNotFound {
				err = fmt.Errorf("%s is not freed: %v", url, reply)
			}
			return err
		})
	}
	return before, w.describeAnswers(read)
}

func (w writer) describeAnswers(urls []string) map[string]string {
	w.t.Helper()
	facts := make(map[string]string)
	for _, url := range urls {
		a := w.ask(url)
		if a.Status >= http.StatusInternalServerError {
			w.t.Errorf("%s gets %d", url, a.Status)
		}
		facts[url] = fmt.Sprintf("%d %v %s %q", a.Status, a.Header, a.retained, a.Body)
	}
	return facts
}

func urlOf(bucket, path string) string {
	if bucket == "v1" {
		return wire.Root + path
	}
	return "/v1/buckets/" + bucket + "/stream/" + path
}
