package s3_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ursula/core/objstore"
	"ursula/infra/aws/s3"
	"ursula/infra/aws/s3/s3test"
	"ursula/integration/lib/s3server"
)

func noRetry(_ context.Context, request func() error) error { return request() }

func second(n float64) time.Time {
	return time.Unix(1e9, 0).Add(time.Duration(n * float64(time.Second)))
}

func history(status string, pageSize int) s3test.History {
	return s3test.History{Status: status, PageSize: pageSize, Versions: []s3test.Version{
		{Key: "p/a.x", ID: "null", Time: second(1), Content: "unversioned"},
		{Key: "p/folder/", ID: "1", Time: second(2)},
		{Key: "p2/a.x", ID: "2", Time: second(2)},
		{Key: "p/a.x", ID: "3", Time: second(3.1), Content: "first"},
		{Key: "p/a.x", ID: "4", Time: second(3.9), Content: "second"},
		{Key: "p/b.x", ID: "5", Time: second(4), Content: "old"},
		{Key: "p/b.x", ID: "6", Time: second(5), Marker: true},
		{Key: "p/b.x", ID: "7", Time: second(6.1), Marker: true},
		{Key: "p/b.x", ID: "8", Time: second(6.2), Content: "again"},
		{Key: "p/c.x", ID: "9", Time: second(6.3), Content: "brief"},
		{Key: "p/c.x", ID: "10", Time: second(6.4), Marker: true},
		{Key: "p/a.x", ID: "11", Time: second(7), Marker: true},
		{Key: "p/b.x", ID: "null", Time: second(9), Marker: true}, // during a suspension
	}}
}

func TestViewHasTheChangesBeforeItsSecond(t *testing.T) {
	setCredentials(t)
	for _, pageSize := range []int{1, 2, 3, 1000} {
		b := double(t, s3.Options{Prefix: "p"}, history("Enabled", pageSize).ServeHTTP)
		for at, want := range map[float64]string{
			2: "[unversioned]", 3: "[unversioned]", 3.5: "[unversioned]", 4: "[second]", 5: "[second old]", 6: "[second]", 7: "[second again]", 10: "[]",
		} {
			view, err := b.AsOf(t.Context(), second(at), noRetry)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for object, err := range view.List(t.Context(), "") {
				content := make([]byte, object.Size)
				_, failure := view.Get(t.Context(), object.Key, content, 0)
				if err != nil || failure != nil {
					t.Fatal(err, failure)
				}
				got = append(got, string(content))
			}
			_, err = view.Stat(t.Context(), "c.x")
			if fmt.Sprint(got) != want || !errors.Is(err, objstore.ErrNotFound) {
				t.Errorf("pages of %d, second %v: %v, want %s; a missing object: %v", pageSize, at, got, want, err)
			}
		}
	}
}

func TestViewRefusesWrites(t *testing.T) {
	setCredentials(t)
	ctx := t.Context()
	view, err := double(t, s3.Options{Prefix: "p"}, history("Enabled", 1000).ServeHTTP).AsOf(ctx, second(5), noRetry)
	if err != nil {
		t.Fatal(err)
	}
	_, created := view.Create(ctx, "new.x")
	_, replaced := view.Replace(ctx, "a.x", "v")
	for _, err := range []error{created, replaced, view.Put(ctx, "a.x"), view.Delete(ctx, "a.x")} {
		if !errors.Is(err, s3.ErrReadOnly) {
			t.Error(err)
		}
	}
}

func TestViewNeedsVersionsOfItsTime(t *testing.T) {
	setCredentials(t)
	for _, c := range []struct {
		status string
		at     time.Time
		want   string
	}{
		{"", second(5), "never enabled"},
		{"Suspended", second(5), "is suspended"},
		{"Enabled", second(1), "was off or suspended"},
		{"Enabled", second(8), "was off or suspended"},
		{"Enabled", time.Now().AddDate(1, 0, 0), "in the future"},
	} {
		_, err := double(t, s3.Options{Prefix: "p"}, history(c.status, 1000).ServeHTTP).AsOf(t.Context(), c.at, noRetry)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestViewTakesNoFailureForAMissingObject(t *testing.T) {
	setCredentials(t)
	const denied = "<Error><Code>AccessDenied</Code></Error>"
	for _, c := range []struct {
		parameter  string
		status     int
		body, want string
	}{
		{"versioning", 403, denied, "s3:GetBucketVersioning"},
		{"versions", 403, denied, "s3:ListBucketVersions"},
		{"versionId", 403, denied, "s3:GetObjectVersion"},
		{"versionId", 404, "<Error><Code>NoSuchVersion</Code></Error>", "has expired"},
		{"versions", 200, "<html></html>", "no listing"},
		{"versions", 200, "<R><IsTruncated>true</IsTruncated></R>", "no new marker"},
		{"versions", 200, "<R><IsTruncated>true</IsTruncated><NextKeyMarker>k</NextKeyMarker></R>", "no new marker"},
		{"versions", 200, "<R><IsTruncated>false</IsTruncated><Version><Key>p/a.x</Key></Version></R>", "lacks"},
	} {
		view, err := double(t, s3.Options{Prefix: "p"}, func(w http.ResponseWriter, r *http.Request) {
			if !r.URL.Query().Has(c.parameter) {
				history("Enabled", 1000).ServeHTTP(w, r)
				return
			}
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}).AsOf(t.Context(), second(5), noRetry)
		if err == nil {
			_, err = view.Stat(t.Context(), "a.x")
		}
		if !errors.Is(err, objstore.ErrUnavailable) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestAStoreWorksOnAVersionedBucket(t *testing.T) {
	ctx := t.Context()
	b := s3test.Open(t, s3test.Options(t, s3server.Start(t, "--versioning-dir", t.TempDir())))
	err := errors.Join(b.EnableVersioning(ctx), objstore.CheckConditions(ctx, b), b.Put(ctx, "a.x", []byte("a")), b.Delete(ctx, "a.x"), b.Delete(ctx, "a.x"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Stat(ctx, "a.x"); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("a deleted object: %v", err)
	}
	for object, err := range b.List(ctx, "") {
		t.Errorf("the listing has %v, %v", object, err)
	}
	if _, err := b.Create(ctx, "a.x", []byte("b")); err != nil {
		t.Errorf("creating a deleted object: %v", err)
	}
}
