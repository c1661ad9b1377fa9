package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

type chargedEntry struct {
	Stream    string   `json:"stream_id"`
	Status    string   `json:"status"`
	Size      int64    `json:"size"`
	Stored    int64    `json:"stored_bytes"`
	Metadata  int64    `json:"metadata_bytes"`
	Expired   bool     `json:"expired"`
	ForkCount int      `json:"fork_count"`
	Forks     []string `json:"forks"`
}

// charged reads all pages of a listing of the built-in bucket. It also returns their text.
func (s *server) charged(query string) (all []chargedEntry, text string) {
	s.t.Helper()
	for after := ""; ; {
		r := s.do("GET", "__ds/streams?"+query+"&after="+after, "")
		var page struct {
			Streams []chargedEntry `json:"streams"`
			Next    string         `json:"next_cursor"`
			More    bool           `json:"has_more"`
		}
		if err := json.Unmarshal([]byte(r.body), &page); err != nil || r.status != http.StatusOK {
			s.t.Fatalf("%d %s", r.status, r.body)
		}
		if all, text, after = append(all, page.Streams...), text+r.body, page.Next; !page.More {
			return all, text
		}
	}
}

func TestListingsAddUpToTheUsage(t *testing.T) {
	const text, row = "text/plain", `{"a":1}`
	s := serve(t, nil)
	var ahead atomic.Int64
	s.store.Now = func() time.Time { return time.Unix(1_800_000_000+ahead.Load(), 0) }
	change := func(name string, c stream.Command) {
		t.Helper()
		info, _ := s.store.Head(t.Context(), nameOf(name))
		c.Name, c.ID = nameOf(name), info.ID
		if _, err := s.store.Change(t.Context(), &c); err != nil {
			t.Fatal(err)
		}
	}
	s.create("chain1", text, "0123456789", hStreamAttributes, `{"title":"t"}`)
	s.create("chain2", text, "abc", hForkedFrom, "chain1")
	s.create("chain3", text, "d", hForkedFrom, "chain2")
	s.do("DELETE", "chain1", "")
	s.do("DELETE", "chain2", "")
	s.create("expired", text, "12345", hStreamTTL, "10")
	s.create("expired-pinned", text, "123456", hStreamTTL, "10")
	s.create("heir", text, "", hForkedFrom, "expired-pinned", hStreamTTL, "1000")
	s.create("folded", "application/json", "["+row+","+row+"]")
	fold := []byte(row + messageEnd)
	change("folded", stream.Command{Op: stream.OpFold, Data: fold, Fold: &stream.Fold{At: 18, Records: 2, Size: uint64(len(fold))}})
	s.create("trimmed", text, "0123456789")
	s.create("twig", text, "", hForkedFrom, "trimmed")
	change("trimmed", stream.Command{Op: stream.OpPublish, Data: []byte("ss"), Snapshot: &stream.Published{At: 8, ContentType: text, Size: 2}})
	change("trimmed", stream.Command{Op: stream.OpTrim, Position: 8})
	ahead.Store(15)
	for _, name := range []string{"expired", "expired-pinned"} {
		change(name, stream.Command{Op: stream.OpExpire, Grace: 10_000})
	}

	all, _ := s.charged("usage=true&limit=2")
	want := []chargedEntry{
		{"chain1", "deleted", 10, 10, 13, false, 1, []string{"chain2"}},
		{"chain2", "deleted", 3, 3, 0, false, 1, []string{"chain3"}},
		{"chain3", "Open", 1, 1, 0, false, 0, nil},
		{"expired", "deleted", 5, 5, 0, true, 0, nil},
		{"expired-pinned", "deleted", 6, 6, 0, true, 1, []string{"heir"}},
		{"folded", "Open", 18, 27, 0, false, 0, nil},
		{"heir", "Open", 0, 0, 0, false, 0, nil},
		{"trimmed", "Open", 2, 12, 0, false, 1, []string{"twig"}},
		{"twig", "Open", 0, 0, 0, false, 0, nil},
	}
	if fmt.Sprint(all) != fmt.Sprint(want) {
		t.Errorf("listed %v\nwant   %v", all, want)
	}
	var bytes, metadata int64
	for _, e := range all {
		bytes, metadata = bytes+e.Stored, metadata+e.Metadata
	}
	if u, _ := s.store.Buckets().Usage(t.Context(), "v1"); u.Bytes != bytes || u.MetadataBytes != metadata || u.Streams != 5 || u.DeletedStreams != 2 {
		t.Errorf("the usage is %+v, and the listing has %d and %d bytes", u, bytes, metadata)
	}
	if deleted, _ := s.charged("deleted=true&limit=1"); fmt.Sprint(deleted) != fmt.Sprint([]chargedEntry{want[0], want[1], want[4]}) {
		t.Errorf("deleted: %v", deleted)
	}
	if visible, text := s.charged("deleted=false"); len(visible) != 5 || strings.Contains(text, "stored_bytes") || strings.Contains(text, "fork") {
		t.Errorf("the default listing is %s", text)
	}
	for _, query := range []string{"deleted=1", "usage=", "deleted=true&attrs=true", "deleted=true&live=sse", "usage=true&usage=false"} {
		s.expect(s.do("GET", "__ds/streams?"+query, ""), http.StatusBadRequest)
	}
	for _, misplaced := range []string{"chain3?usage=true", "chain3?deleted=true"} {
		s.expect(s.do("GET", misplaced, ""), http.StatusBadRequest)
	}
}

// refusingSecrets answers probes for names that contain "secret" with err.
func refusingSecrets(err error) func(*Options) {
	return func(o *Options) { o.Access = secretsPolicy{err} }
}

type secretsPolicy struct{ err error }

func (p secretsPolicy) Allow(r *http.Request, _ access.Operation, name string) (access.Grant, error) {
	if access.IsProbe(r) && strings.Contains(name, "secret") {
		return access.Grant{}, p.err
	}
	return access.Grant{}, nil
}

func TestAListingOfDeletedStreamsNamesOnlyReadableOnes(t *testing.T) {
	s := serve(t, refusingSecrets(access.ErrHidden))
	for _, source := range []string{"a", "b-secret", "c-secret", "d", "e-secret"} {
		s.create(source, "text/plain", "x")
		s.create("fork-"+source, "text/plain", "", hForkedFrom, source)
		s.create("secret-"+source, "text/plain", "", hForkedFrom, source)
		s.do("DELETE", source, "")
	}
	for _, limit := range []string{"1", "2", "1000"} {
		all, text := s.charged("deleted=true&limit=" + limit)
		if len(all) != 2 || all[1].ForkCount != 2 || !slices.Equal(all[1].Forks, []string{"fork-d"}) || strings.Contains(text, "secret") {
			t.Errorf("limit %s: %s", limit, text)
		}
	}
}

func TestHeadNamesTheSourceOfAFork(t *testing.T) {
	s := serve(t, nil)
	s.expect(s.do("PUT", "/docs", ""), http.StatusCreated)
	long := RootOf("docs") + strings.Repeat("n", 200)
	for i, row := range []struct{ source, root, want string }{
		{Root + "a%20%C3%A9%25%3F/b", Root, Root + "a%20%C3%A9%25%3F/b"},
		{Root + "b", "/docs/", Root + "b"},
		{"/docs/c", "/docs/", "/docs/c"},
		{"/docs/d", RootOf("docs"), RootOf("docs") + "d"},
		{"/docs/__ds/e", RootOf("docs"), "/docs/__ds/e"},
		{RootOf("docs") + "f/snapshot", "/docs/", RootOf("docs") + "f/snapshot"},
		{long, "/docs/", long},
	} {
		fork := fmt.Sprint(row.root, "fork", i)
		at := s.create(row.source, "text/plain", "abc").header.Get("Stream-Next-Offset")
		s.do("POST", row.source, "def", "Content-Type", "text/plain")
		s.expect(s.do("HEAD", row.source, ""), http.StatusOK, hForkSource, "", hForkPoint, "")
		s.create(fork, "text/plain", "own", hForkedFrom, row.source, hForkOffset, at, hForkSubOffset, "1")
		r := s.do("HEAD", fork, "")
		s.expect(r, http.StatusOK, hForkSource, row.want, "Cache-Control", "no-store")
		at = r.header.Get(hForkPoint)
		if rest := s.do("GET", row.want+"?offset="+at, ""); rest.body != "ef" {
			t.Errorf("%s has %q after the fork point", row.want, rest.body)
		}
		s.create(fork+"-twin", "text/plain", "", hForkedFrom, row.want, hForkOffset, at)
	}
}

func TestHeadHidesASourceThatTheClientMayNotRead(t *testing.T) {
	for _, refusal := range []error{access.ErrHidden, access.ErrDenied, access.ErrUnverifiable, &access.Unauthenticated{}, store.ErrElsewhere} {
		s := serve(t, refusingSecrets(refusal))
		s.create("secret", "text/plain", "x")
		s.create("fork", "text/plain", "", hForkedFrom, "secret")
		s.expect(s.do("HEAD", "fork", ""), http.StatusOK, hForkSource, "", hForkPoint, "", "WWW-Authenticate", "")
	}
}

// The Lambda function does not know whether the bucket of a source is public.
func TestAForwardingServerAsksUpstreamAboutASource(t *testing.T) {
	const hung = 0
	for status, want := range map[int]string{200: "upstream", 403: "", 404: "", 429: "", 503: "", hung: ""} {
		s := serve(t, func(o *Options) {
			o.Access = secretsPolicy{store.ErrElsewhere}
			o.Elsewhere = func(w http.ResponseWriter, r *http.Request) error {
				if deadline, ok := r.Context().Deadline(); !ok || time.Until(deadline) > time.Second {
					t.Error("a hung server would hold the request for more than a second")
				}
				if status == hung {
					return errors.New("no server answers in time")
				}
				w.Header().Set(hForkSource, "upstream")
				w.Header().Set(hForkPoint, "upstream")
				w.Header().Set("Retry-After", "upstream")
				w.WriteHeader(status)
				return nil
			}
		})
		for _, c := range []stream.Command{{Name: "v1/secret"}, {Name: "v1/fork", Fork: &stream.Fork{Source: "v1/secret"}}} {
			c.Op, c.Expiry = stream.OpCreate, stream.Forever()
			if _, err := s.store.Create(t.Context(), &c); err != nil {
				t.Fatal(err)
			}
		}
		s.expect(s.do("HEAD", "fork", ""), http.StatusOK, hForkSource, want, hForkPoint, want, "Retry-After", want)
	}
}

func TestRefusalsSayHowToLook(t *testing.T) {
	s := serve(t, nil)
	s.create("original", "text/plain", "x")
	s.create("branch", "text/plain", "", hForkedFrom, "original")
	s.do("DELETE", "original", "")
	for method, code := range map[string]string{"GET": "stream-gone", "DELETE": "stream-gone", "PUT": "stream-exists"} {
		body := s.do(method, "original", "").body
		if !strings.Contains(body, code) || !strings.Contains(body, "deleted=true") || strings.Contains(body, "branch") || strings.Contains(body, "configuration") {
			t.Errorf("%s: %s", method, body)
		}
	}
	if body := s.do("PUT", "branch", "").body; !strings.Contains(body, "different configuration") || strings.Contains(body, "deleted") {
		t.Errorf("a visible stream: %s", body)
	}
	for _, err := range []error{stream.ErrBucketFull, stream.ErrBucketNotEmpty} {
		if text, _ := json.Marshal(problemOf(err)); !strings.Contains(string(text), "usage=true") {
			t.Errorf("%s", text)
		}
	}
}
