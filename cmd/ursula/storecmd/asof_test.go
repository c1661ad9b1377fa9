package storecmd

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/cold/manifest"
	"ursula/core/store/namespace"
	"ursula/infra/aws/s3/s3test"
)

// deletedStore returns the versions of a store that was written a minute after the start of virtual
// time, and deleted an hour after it. At minute 30, a heartbeat names a root that is not among
// them. At minute 45, one names the root of a split's child, of which no version is left.
func deletedStore(t *testing.T) (versions []s3test.Version) {
	synctest.Test(t, func(t *testing.T) {
		ctx, start := t.Context(), time.Now()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		store, err := coldstore.Open(ctx, coldstore.Description{URL: lose(t)})
		must(err)
		defer store.Close()
		record := func(after time.Duration, marker bool) {
			for object, err := range store.List(ctx, "") {
				must(err)
				content, _, err := store.Read(ctx, object.Key, object.Size)
				must(err)
				versions = append(versions, s3test.Version{
					Key: "p/" + object.Key, ID: fmt.Sprint(len(versions)), Time: start.Add(after), Content: string(content), Marker: marker,
				})
			}
		}
		id, err := manifest.ReadIdentity(ctx, store)
		must(err)
		beats := manifest.NewHeartbeatWriter(store, id)
		must(beats.Write(ctx, 100, nil, time.Now()))
		record(time.Minute, false)
		must(beats.Write(ctx, 100, []manifest.GroupStatus{1: {Term: 100, Applied: 1000}}, time.Now()))
		record(30*time.Minute, false)
		must(beats.Write(ctx, 100, []manifest.GroupStatus{8: {Term: 100}, 9: {Term: 100, Applied: 1000}}, time.Now()))
		record(45*time.Minute, false)
		record(time.Hour, true)
	})
	return versions
}

func setCredentials(t *testing.T) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "s", "AWS_PROFILE": "", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
}

func TestAnEarlierTimeOpensNoPrivateBucket(t *testing.T) {
	setCredentials(t)
	past := s3test.History{Status: "Enabled", PageSize: 1000}
	var present []s3test.Version
	synctest.Test(t, func(t *testing.T) {
		n, _, d := startWithStore(t)
		store, err := coldstore.OpenForReading(t.Context(), d)
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		saved := func() (versions []s3test.Version) {
			time.Sleep(time.Minute)
			synctest.Wait()
			for object, err := range store.List(t.Context(), "") {
				content, _, failed := store.Read(t.Context(), object.Key, object.Size)
				if err := errors.Join(err, failed); err != nil {
					t.Fatal(err)
				}
				versions = append(versions, s3test.Version{Key: "p/" + object.Key, ID: "1", Time: time.Now(), Content: string(content)})
			}
			return versions
		}
		err = n.Buckets().Create(t.Context(), "invoices", namespace.Settings{PublicRead: true})
		past.Versions = saved()
		_, failed := n.Buckets().Configure(t.Context(), "invoices", []byte(`{"public_read":false}`))
		present = saved()
		if err := errors.Join(err, failed, n.Close()); err != nil {
			t.Fatal(err)
		}
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("list-type") { // no store was retired
			fmt.Fprint(w, "<ListBucketResult><Name>bucket</Name><KeyCount>0</KeyCount><IsTruncated>false</IsTruncated></ListBucketResult>")
			return
		}
		i := slices.IndexFunc(present, func(v s3test.Version) bool { return r.URL.Path == "/bucket/"+v.Key })
		if i < 0 || r.URL.Query().Has("versionId") {
			past.ServeHTTP(w, r)
			return
		}
		w.Header().Set("ETag", `"1"`)
		http.ServeContent(w, r, "", present[i].Time, strings.NewReader(present[i].Content))
	}))
	defer server.Close()
	out, err := run(t, NewRestore(), "--from=s3://bucket/p", "--as-of=2000-01-01T00:01:30Z", "--to=dir:"+t.TempDir(), "--dry-run",
		"--data", t.TempDir(), "--s3-endpoint", server.URL, "--s3-path-style")
	if err != nil || !strings.Contains(out, "without public_read: invoices\n") {
		t.Errorf("%v:\n%s", err, out)
	}
}

func TestRestoreAsOf(t *testing.T) {
	setCredentials(t)
	versions := deletedStore(t)
	for _, c := range []struct {
		name, flag string
		expired    func(key string) bool // selects the oldest versions that have expired
		want       string
		restores   bool
	}{
		{name: "streams", want: "1 streams with 5 bytes are back", restores: true},
		{name: "ages", flag: "--as-of=2000-01-01T01:10:00+01:00", want: "AT 2000-01-01T00:10:00Z\n0      10m0s", restores: true},
		{name: "before the store", flag: "--as-of=2000-01-01T00:01:00Z", want: "Nothing before 2000-01-01T00:01:01Z"},
		{name: "expired root", expired: func(key string) bool { return strings.HasSuffix(key, "2/root.json") }, want: "Nothing before 2000-01-01T00:30:01Z"},
		{name: "expired heartbeat", expired: func(key string) bool { return key == "heartbeat.json" }, want: "beyond the versions"},
		{name: "expired objects", expired: func(key string) bool { return !strings.HasSuffix(key, ".json") }, want: "a later --as-of"},
		{name: "expired out of order", flag: "--as-of=2000-01-01T00:40:00Z", want: "groups [1] are gone"},
		{name: "expired root of a child", flag: "--as-of=2000-01-01T00:50:00Z", want: "groups [1 9] are gone"},
		{name: "older root accepted", flag: "--as-of=2000-01-01T00:40:00Z --partial", want: "lost: the last checkpoints", restores: true},
		{name: "after the deletion", flag: "--as-of=2000-01-01T02:00:00Z", want: "already deleted"},
		{name: "future", flag: "--as-of=2999-01-01T00:00:00Z", want: "in the future"},
		{name: "empty time", flag: "--as-of=", want: "is not a time"},
		{name: "no zone", flag: "--as-of=2000-01-01T00:10:00", want: "is not a time"},
		{name: "directory", flag: "--from=dir:/nowhere", want: "needs a versioned S3 bucket"},
		{name: "no purpose", flag: "--drill=false", want: "needs --drill or --promote"},
		{name: "empty target", flag: "--to=", want: "a new store with --to"},
		{name: "same target", flag: "--to=s3://bucket/p", want: "outside it"},
		{name: "same target with a slash", flag: "--to=s3://bucket/p/", want: "outside it"},
		{name: "target in the source", flag: "--to=s3://bucket/p/new", want: "outside it"},
	} {
		t.Run(c.name, func(t *testing.T) {
			bucket := s3test.History{Status: "Enabled", PageSize: 10, Versions: slices.DeleteFunc(slices.Clone(versions), func(v s3test.Version) bool {
				return c.expired != nil && v.Time.Equal(versions[0].Time) && c.expired(strings.TrimPrefix(v.Key, "p/"))
			})}
			var requests atomic.Int32
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodGet {
					t.Errorf("the source got %s %s", r.Method, r.URL)
				}
				n := requests.Add(1)
				if c.restores && n == 3 { // the second page of the listing
					w.WriteHeader(http.StatusRequestTimeout)
					return
				}
				bucket.ServeHTTP(w, r)
			}))
			defer server.Close()
			data := t.TempDir()
			out, err := run(t, NewRestore(), append([]string{"--from=s3://bucket/p", "--as-of=2000-01-01T00:10:00Z", "--to=dir:" + t.TempDir(),
				"--drill", "--data", data, "--s3-endpoint", server.URL, "--s3-path-style"}, strings.Fields(c.flag)...)...)
			files, _ := os.ReadDir(data)
			if (err == nil) != c.restores || (len(files) > 0) != c.restores || !strings.Contains(fmt.Sprint(out, err), c.want) {
				t.Errorf("%v, with %d files; want %q:\n%s", err, len(files), c.want, out)
			}
		})
	}
}
