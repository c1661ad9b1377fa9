package earlier

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const _ = testtier.Processes

func TestMain(m *testing.M) { harness.Main(m) }

// TestDirectories starts today's build on the data directories of earlier ones. It reads every
// byte, goes on writing, and has all of it after a kill.
func TestDirectories(t *testing.T) {
	each(t, func(t *testing.T, dir string) {
		goOn(t, harness.Config{Dir: filepath.Join(dir, "data")}, load(t, filepath.Join(dir, answersFile)))
	})
}

// TestDirectoriesMoveToTheIndex does the same with a cache that is too small for their streams.
func TestDirectoriesMoveToTheIndex(t *testing.T) {
	each(t, func(t *testing.T, dir string) {
		data := filepath.Join(dir, "data")
		goOn(t, harness.Config{Dir: data, Args: []string{"--cache-streams", "1"}}, load(t, filepath.Join(dir, answersFile)))
		if tables, err := filepath.Glob(filepath.Join(data, "index", "*.sst")); len(tables) == 0 {
			t.Errorf("the index has no table: %v", err)
		}
	})
}

// TestBuckets does the same with a server that today's build restores from the buckets of earlier
// ones.
func TestBuckets(t *testing.T) {
	each(t, func(t *testing.T, dir string) {
		data, store := filepath.Join(t.TempDir(), "data"), "dir:"+filepath.Join(dir, "bucket")
		t.Log(harness.Command(t, nil, "ctl", "restore", "--from", store, "--data", data))
		goOn(t, harness.Config{Dir: data, Args: []string{"--cold", store}}, answersOfBucket(t, dir))
	})
}

// TestBackups does the same with the backup in each bucket, which it restores into another store.
func TestBackups(t *testing.T) {
	eachOf(t, newestOrAll(), func(t *testing.T, dir string) {
		data, store := filepath.Join(t.TempDir(), "data"), "dir:"+t.TempDir()
		t.Log(harness.Command(t, nil, "ctl", "restore", "--from", "dir:"+filepath.Join(dir, "bucket"), "--backup", "kept", "--to", store, "--promote", "--data", data))
		goOn(t, harness.Config{Dir: data, Args: []string{"--cold", store}}, answersOfBucket(t, dir))
	})
}

// TestRecoveredDirectories does the same with a server that is recovered from each data directory.
func TestRecoveredDirectories(t *testing.T) {
	eachOf(t, newestOrAll(), func(t *testing.T, dir string) {
		data := filepath.Join(t.TempDir(), "data")
		t.Log(harness.Command(t, nil, "ctl", "recover", "--data", filepath.Join(dir, "data"), "--into", data))
		goOn(t, harness.Config{Dir: data}, withoutShortLived(load(t, filepath.Join(dir, answersFile))))
	})
}

// newestOrAll returns the archive of the last release, or all archives in a long run.
func newestOrAll() []string {
	return testtier.Scale([]string{harness.LastRelease().Commit[:7]}, archivesIn("."))
}

// answersOfBucket returns the answers about the streams that an archive's bucket has.
func answersOfBucket(t *testing.T, dir string) []answer {
	isOnDisk := func(a answer) bool { return strings.Contains(a.Path, strings.TrimSuffix(onDisk, "/")) }
	return withoutShortLived(slices.DeleteFunc(load(t, filepath.Join(dir, answersFile)), isOnDisk))
}

// withoutShortLived drops the streams that expire by use, which a restore renews.
func withoutShortLived(answers []answer) []answer {
	return slices.DeleteFunc(answers, func(a answer) bool { return strings.HasSuffix(a.Path, "/short") })
}

// TestDirectoriesAge opens the directories more than a year from now, and scrubs them, as the
// server does each day. So an archive whose answers depend on its age fails when it is added.
func TestDirectoriesAge(t *testing.T) {
	each(t, func(t *testing.T, dir string) {
		config := harness.Config{Dir: filepath.Join(dir, "data"), Args: []string{"--clock-offset", "400d"}}
		server := harness.Start(t, config)
		scrub(t, server)
		server.Kill()
		goOn(t, config, load(t, filepath.Join(dir, answersFile)))
	})
}

func scrub(t *testing.T, server *harness.Server) {
	t.Helper()
	scrubbed, err := harness.TryCommand(t.Context(), nil, "ctl", "scrub", "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	// The command exits with 1, because a fork reads a deleted stream.
	if !strings.Contains(scrubbed, "files: 1 of 1 nodes") {
		t.Fatal(scrubbed, err)
	}
}

// each unpacks each archive of a single node for a test of its own.
func each(t *testing.T, test func(t *testing.T, dir string)) {
	eachOf(t, archivesIn("."), test)
}

// eachFrom is each for the archives of the releases that have at least a feature version.
func eachFrom(t *testing.T, featureVersion uint64, test func(t *testing.T, dir string)) {
	var names []string
	for _, r := range harness.Releases() {
		if r.FeatureVersion >= featureVersion {
			names = append(names, r.Commit[:7])
		}
	}
	eachOf(t, names, test)
}

func eachOf(t *testing.T, names []string, test func(t *testing.T, dir string)) {
	t.Parallel()
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			test(t, unpack(t, name))
		})
	}
}

// goOn starts a server that is to answer as an earlier build did.
func goOn(t *testing.T, config harness.Config, want []answer) {
	t.Helper()
	server := harness.Start(t, config)
	client := wire.New(server.URL())
	require(t, client, want)
	if t.Failed() {
		return
	}
	var finished, forked []string
	for i := range want {
		switch path := want[i].Path; {
		case strings.HasSuffix(path, "/produced"):
			requireProducer(t, client, path)
		case strings.HasSuffix(path, "/"+siblingSource):
			forked = append(forked, strings.TrimSuffix(path, siblingSource))
		case strings.HasSuffix(path, finishedSuffix):
			finished = append(finished, path)
			continue
		case strings.HasSuffix(path, skippedSuffix):
			requireWork(t, client, path, skippedBytes)
		case strings.HasSuffix(path, attemptedSuffix):
			writer{t: t, client: client}.requireAttempted(path)
		case strings.Contains(path, subscriptions):
			requireWork(t, client, path, "work/1")
		}
		want[i] = extend(t, client, want[i])
	}
	server.Kill()
	server.Restart()
	require(t, client, want)
	for _, path := range finished {
		writer{t: t, client: client}.requireFinished(path)
	}
	for _, folder := range forked {
		writer{t, client, folder}.requireReferences()
	}
}

// requireProducer repeats the last append of a producer, which must not be written again.
func requireProducer(t *testing.T, client *wire.Client, stream string) {
	t.Helper()
	reply, err := client.Append(t.Context(), stream, []byte("2"), wire.Producer("worker", 2, 2)...)
	if err != nil || reply.Status != 204 {
		t.Errorf("%s: a repeated append: %v, %v", stream, reply, err)
	}
}

// requireWork claims the work of a subscription, as nobody has done. The claim must contain a text.
func requireWork(t *testing.T, client *wire.Client, subscription, text string) {
	t.Helper()
	reply, err := client.Append(t.Context(), subscription+"/claim", []byte(`{"worker":"w"}`), jsonType)
	if err != nil || reply.Status != 200 || !bytes.Contains(reply.Body, []byte(text)) {
		t.Errorf("%s: a claim: %v, %v", subscription, reply, err)
	}
}

// extend appends to a stream that is open, and returns what it is to be then.
func extend(t *testing.T, client *wire.Client, a answer) answer {
	t.Helper()
	delete(a.Header, "Stream-Digest")
	delete(a.Header, "Stream-Record-Next") // also of its snapshot
	if a.Status != 200 || strings.Contains(a.Path, "__ds/") || a.Header["Stream-Next-Offset"] == "" || a.Header["Stream-Closed"] != "" {
		return a
	}
	more, inJSON := []byte(`{"more":true}`), a.Header["Content-Type"] == "application/json"
	if !inJSON {
		more = []byte("\x04more") // with its length, as a bucket with the setting yjs requires
	}
	w := writer{t: t, client: client}
	// The producer makes a repeated request harmless.
	next := w.append(a.Path, string(more), append(wire.Producer("extender", 0, 0), wire.Type(a.Header["Content-Type"]))...).Next()
	if old, ends := bytes.CutSuffix(a.Body, []byte("]")); inJSON && ends {
		more = append(more, ']')
		if a.Body = old; len(old) > len("[") {
			more = append([]byte(",\n"), more...)
		}
	}
	a.Body, a.Header["Stream-Next-Offset"] = append(a.Body[:len(a.Body):len(a.Body)], more...), next
	return a
}
