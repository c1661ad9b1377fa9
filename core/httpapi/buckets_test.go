package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

func TestTheLifeOfABucket(t *testing.T) {
	s := serve(t, nil)
	text := []string{"Content-Type", "text/plain"}
	for _, step := range []struct {
		method, path, body string
		status             int
		code               string
	}{
		{"GET", "/docs", "", 404, "bucket-not-found"},
		{"DELETE", "/docs", "", 404, "bucket-not-found"},
		{"GET", "/docs/streams", "", 404, "bucket-not-found"},
		{"PUT", "/docs/a", "x", 404, "bucket-not-found"},
		{"POST", "/docs/a", "x", 404, "stream-not-found"},
		{"PUT", "/docs", "", 201, ""},
		{"PUT", "/docs", "", 409, "bucket-exists"},
		{"POST", "/docs", "x", 405, "method-not-allowed"},
		{"PUT", "/docs/a", "hello", 201, ""},
		{"PUT", "/docs/run/a", "", 201, ""},
		{"POST", "/docs/a", " world", 204, ""},
		{"GET", "/docs/a?offset=-1", "", 200, ""},
		{"DELETE", "/docs", "", 409, "bucket-not-empty"},
		{"DELETE", "/docs/a", "", 204, ""},
		{"DELETE", "/docs/run/a", "", 204, ""},
		{"DELETE", "/docs", "", 204, ""},
		{"PUT", "/docs/a", "x", 404, "bucket-not-found"},
		{"PUT", "/docs", "", 201, ""},
		{"PUT", "/docs/a", "x", 201, ""},
		{"PUT", "/docs/run/a", "x", 201, ""},
		{"DELETE", "/docs?purge=true", "", 204, ""},
		{"GET", "/docs/a?offset=-1", "", 404, "stream-not-found"},
		{"PUT", "/Docs", "", 400, "invalid-bucket"},
	} {
		r := s.do(step.method, step.path, step.body, text...)
		if r.status != step.status || !strings.Contains(r.body, step.code) {
			t.Fatalf("%s %s: %d %s, want %d %s", step.method, step.path, r.status, r.body, step.status, step.code)
		}
	}
}

// busy are buckets in which a client makes streams before the first deletions of one.
type busy struct {
	Buckets
	writer  store.Writer
	streams int
}

func (b *busy) Delete(ctx context.Context, bucket string) error {
	if b.streams > 0 {
		b.streams--
		if _, err := b.writer.Create(ctx, &stream.Command{Op: stream.OpCreate, Name: stream.Name(bucket + "/late"), Expiry: stream.Forever()}); err != nil {
			return err
		}
	}
	return b.Buckets.Delete(ctx, bucket)
}

func TestAPurgeDeletesWhatIsMadeMeanwhile(t *testing.T) {
	s := serve(t, func(o *Options) { o.Buckets = &busy{o.Buckets, o.Writer, 3} })
	s.expect(s.do("PUT", "/docs", ""), 201)
	s.expect(s.do("PUT", "/docs/a", "x", "Content-Type", "text/plain"), 201)
	s.expect(s.do("DELETE", "/docs?purge=true", ""), 204)
	s.expect(s.do("GET", "/docs", ""), 404)
}

// lapsing are buckets that expired streams keep for a while, though no list has them.
type lapsing struct {
	Buckets
	until time.Time
	tries int
}

func (l *lapsing) Streams(context.Context, string, stream.Name, int) ([]stream.Info, bool, error) {
	return nil, false, nil
}

func (l *lapsing) Delete(context.Context, string) error {
	if l.tries++; time.Now().Before(l.until) && l.tries < 1000 {
		return stream.ErrBucketNotEmpty
	}
	return nil
}

func TestAPurgePausesWhenItIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lapsing{until: time.Now().Add(time.Second)}
		h := &bucketHandler{buckets: l}
		if err := h.purge(t.Context(), "docs"); err != nil || l.tries > 100 {
			t.Errorf("%d tries in a second, %v", l.tries, err)
		}
	})
}

func TestWhatABucketHas(t *testing.T) {
	s := serve(t, nil)
	s.expect(s.do("PUT", "/docs", ""), 201, "Location", s.http.URL+"/docs")
	s.expect(s.do("PUT", "/docs/a", "hello", "Content-Type", "text/plain"), 201, "Location", s.http.URL+"/docs/a")
	s.expect(s.do("POST", "/docs/a", " world", "Content-Type", "text/plain"), 204)
	r := s.do("GET", "/docs", "")
	var got map[string]any
	if err := json.Unmarshal([]byte(r.body), &got); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]any{"bucket_id": "docs", "streams": 1., "bytes": 11., "appends_total": 2., "bytes_written_total": 11.} {
		if got[key] != want {
			t.Errorf("%s is %v, want %v", key, got[key], want)
		}
	}
}

// pages reads a list to its end, limit entries at a time.
func pages[T any](s *server, path string, limit int, read func(body []byte) (some []T, next string, more bool)) (all []T) {
	s.t.Helper()
	for after, more := "", true; more; {
		r := s.do("GET", fmt.Sprintf("%slimit=%d&after=%s", path, limit, after), "")
		if r.status != http.StatusOK {
			s.t.Fatalf("%s: %d %s", path, r.status, r.body)
		}
		var some []T
		some, after, more = read([]byte(r.body))
		all = append(all, some...)
	}
	return all
}

func TestLists(t *testing.T) {
	s := serve(t, nil)
	for _, bucket := range []string{"docs", "docs-old", "other"} {
		s.expect(s.do("PUT", "/"+bucket, ""), 201)
	}
	for _, path := range []string{"b", "a2", "a1", "a", "a-key/x"} {
		s.expect(s.do("PUT", "/docs/"+path, "x", "Content-Type", "text/plain"), 201)
	}
	s.expect(s.do("PUT", "x/y", "x", "Stream-Closed", "true", "Stream-TTL", "60"), 201)
	streams := func(body []byte) (names []string, next string, more bool) {
		var list streamList
		if err := json.Unmarshal(body, &list); err != nil {
			t.Fatal(err)
		}
		for _, d := range list.Streams {
			names = append(names, d.Stream+" "+d.Status)
		}
		return names, list.Next, list.More
	}
	buckets := func(body []byte) (names []string, next string, more bool) {
		var list bucketList
		if err := json.Unmarshal(body, &list); err != nil {
			t.Fatal(err)
		}
		for _, d := range list.Buckets {
			names = append(names, d.Bucket)
		}
		return names, list.Next, list.More
	}
	for limit := 1; limit <= 6; limit++ {
		for path, want := range map[string]string{
			"/docs/streams?":                     "[a Open a-key/x Open a1 Open a2 Open b Open]",
			"/docs/streams?prefix=a&":            "[a Open a-key/x Open a1 Open a2 Open]",
			"/docs/streams?prefix=a1&":           "[a1 Open]",
			"/docs/streams?prefix=c&":            "[]",
			"/v1/stream/__ds/streams?":           "[x/y Closed]",
			"/v1/stream/__ds/streams?prefix=x/&": "[x/y Closed]",
		} {
			if got := fmt.Sprint(pages(s, path, limit, streams)); got != want {
				t.Errorf("%s, %d at a time: %s, want %s", path, limit, got, want)
			}
		}
		if got := fmt.Sprint(pages(s, "/v1/buckets?prefix=docs&", limit, buckets)); got != "[docs docs-old]" {
			t.Errorf("buckets, %d at a time: %s", limit, got)
		}
	}
	for _, query := range []string{"limit=0", "limit=1001", "limit=", "limit=x"} {
		s.expect(s.do("GET", "/docs/streams?"+query, ""), 400)
	}
}

func TestQuestionsAboutBuckets(t *testing.T) {
	asked := &questions{}
	s := serve(t, func(o *Options) { o.Access = asked })
	for _, c := range []struct{ method, path, want string }{
		{"PUT", "/docs", "manage docs"},
		{"DELETE", "/docs", "manage docs"},
		{"DELETE", "/docs?purge=true", "manage *"},
		{"GET", "/docs", "readall docs/**"},
		{"GET", "/docs/streams?prefix=users/ann", "readall docs/users/ann**"},
		{"GET", "/v1/stream/__ds/streams", "readall v1/**"},
		{"GET", "/v1/buckets", "manage *"},
		{"PUT", "/docs/a", "create docs/a"},
	} {
		if s.do(c.method, c.path, ""); asked.last != c.want {
			t.Errorf("%s %s: %q, want %q", c.method, c.path, asked.last, c.want)
		}
	}
}

type questions struct{ last string }

// Allow implements access.Policy.
func (q *questions) Allow(_ *http.Request, op access.Operation, name string) (access.Grant, error) {
	q.last = string(op) + " " + name
	return access.Grant{}, access.ErrDenied
}

func TestAListedStreamHasTheSizeOfWhatItRetains(t *testing.T) {
	if size := describeStream(&stream.Info{Name: "v1/a", Base: 2, First: 5, Tail: 10}).Size; size != 5 {
		t.Errorf("%d bytes, want 5", size)
	}
}
