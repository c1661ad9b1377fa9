package s3_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ursula/core/objstore"
	"ursula/infra/aws/s3"
	"ursula/infra/aws/s3/s3test"
	"ursula/integration/lib/s3server"
)

// oldContents returns the contents of each view of the old versions, except those of c.x.
func oldContents(t *testing.T, b *s3.Store) string {
	t.Helper()
	views, err := b.OldVersions(t.Context(), noRetry, []string{"a", "b", "c"}, func(key string) bool { return key != "c.x" })
	if err != nil {
		t.Fatal(err)
	}
	all := make([][]string, len(views))
	for i, view := range views {
		for object, err := range view.List(t.Context(), "") {
			content, _, failure := view.Read(t.Context(), object.Key, object.Size)
			if err != nil || failure != nil {
				t.Fatal(err, failure)
			}
			all[i] = append(all[i], string(content))
		}
	}
	return fmt.Sprint(all)
}

func TestOldVersionsAreDeletedOrOverwritten(t *testing.T) {
	setCredentials(t)
	for _, pageSize := range []int{1, 2, 1000} {
		b := double(t, s3.Options{Prefix: "p"}, history("Suspended", pageSize).ServeHTTP)
		if got, want := oldContents(t, b), "[[second again] [first old] [unversioned]]"; got != want {
			t.Errorf("pages of %d: %s, want %s", pageSize, got, want)
		}
	}
}

func TestOldVersionsKeepTheOriginal(t *testing.T) {
	setCredentials(t)
	h := s3test.History{PageSize: 5}
	for i := range 20 {
		h.Versions = append(h.Versions, s3test.Version{Key: "a.x", ID: fmt.Sprint("v", i), Time: second(1), Content: fmt.Sprint(i)})
	}
	if got, want := oldContents(t, double(t, s3.Options{}, h.ServeHTTP)), "[[18] [17] [16] [15] [14] [13] [12] [0]]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestOldVersionsTellARefusalFromNoCopy(t *testing.T) {
	setCredentials(t)
	status, code, refused := 0, "", ""
	b := double(t, s3.Options{Prefix: "p"}, func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has(refused) {
			history("Enabled", 1000).ServeHTTP(w, r)
			return
		}
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	})
	list := func() ([]*s3.View, error) {
		return b.OldVersions(t.Context(), noRetry, []string{""}, func(string) bool { return true })
	}
	status, code, refused = http.StatusForbidden, "AccessDenied", "versions"
	if _, err := list(); err == nil || !strings.Contains(err.Error(), "s3:ListBucketVersions") {
		t.Errorf("a denied listing: %v", err)
	}
	status, code = http.StatusNotImplemented, "NotImplemented"
	if views, err := list(); err != nil || len(views) > 0 {
		t.Errorf("a store without versions has %d views: %v", len(views), err)
	}
	status, code, refused = http.StatusForbidden, "AccessDenied", "versionId"
	views, err := list()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := views[0].Stat(t.Context(), "a.x"); !errors.Is(err, objstore.ErrUnavailable) || !strings.Contains(err.Error(), "s3:GetObjectVersion") {
		t.Errorf("a denied read: %v", err)
	}
	status, code = http.StatusNotFound, "NoSuchVersion"
	if _, err := views[0].Stat(t.Context(), "a.x"); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("an expired version: %v", err)
	}
}

func TestOldVersionsOnARealServer(t *testing.T) {
	for want, flags := range map[string][]string{"[]": nil, "[[bad good] [good]]": {"--versioning-dir", t.TempDir()}} {
		b := s3test.Open(t, s3test.Options(t, s3server.Start(t, flags...)))
		var err error
		if flags != nil {
			err = b.EnableVersioning(t.Context())
		}
		for _, key := range []string{"a.x", "b.x"} {
			err = errors.Join(err, b.Put(t.Context(), key, []byte("good")), b.Put(t.Context(), key, []byte("bad")))
		}
		if err := errors.Join(err, b.Delete(t.Context(), "a.x")); err != nil {
			t.Fatal(err)
		}
		if got := oldContents(t, b); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
