package httpapi

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"ursula/core/stream"
)

const docsRoot = "/v1/buckets/docs/stream/"

func TestTargetsBelowRoots(t *testing.T) {
	long := strings.Repeat("a", stream.MaxNameBytes-len("docs/"))
	for path, want := range map[string]target{
		"/v1/streams/a/b":                      {root: AliasRoot, bucket: "v1", name: "v1/a/b"},
		"/v1/buckets/v1/stream/a/$transaction": {root: RootOf("v1"), bucket: "v1", name: "v1/a/$transaction"},
		docsRoot + "streams":                   {root: docsRoot, bucket: "docs", name: "docs/streams"},
		docsRoot + "a..b":                      {root: docsRoot, bucket: "docs", name: "docs/a..b"},
		docsRoot + long:                        {root: docsRoot, bucket: "docs", name: stream.Name("docs/" + long)},
		docsRoot + "a/snapshot":                {root: docsRoot, bucket: "docs", name: "docs/a/snapshot", affine: true},
		docsRoot + "a/b/c/$transaction":        {root: docsRoot, bucket: "docs", name: "docs/a/b/c/$transaction"},
		docsRoot + "a/$transaction":            {root: docsRoot, bucket: "docs", name: "docs/a", part: partTransaction, affine: true},
		docsRoot + "__ds/snapshot/a?offset=1":  {root: docsRoot, bucket: "docs", name: "docs/a", part: partSnapshot, at: "1"},
		docsRoot + "__ds/streams":              {root: docsRoot, bucket: "docs", part: partStreams},
		docsRoot + "__ds/x":                    {root: docsRoot, bucket: "docs", part: reserved},
		"/docs/__ds/x":                         {bucket: "docs", name: "docs/__ds/x", affine: true},
	} {
		if got, err := targetOf(t, path); err != nil || got != want {
			t.Errorf("%s: %+v, %v\nwant %+v", path, got, err, want)
		}
	}
	for path, want := range map[string]error{
		"/v1/streams":                          errNoRoute,
		"/v1/buckets/docs":                     errNoRoute,
		"/v1/buckets/docs/stream":              errNoRoute,
		"/v1/buckets/docs/streams/a":           errNoRoute,
		docsRoot:                               errNoRoute,
		"/v1/buckets//stream/a":                errBucketName,
		"/v1/buckets/Docs/stream/a":            errBucketName,
		"/v1/buckets/admin/stream/__ds/x":      errBucketName,
		docsRoot + "a//b":                      stream.ErrName,
		docsRoot + "a/../b":                    stream.ErrName,
		docsRoot + "a%00snapshot":              stream.ErrName,
		docsRoot + "__ds/attrs/a/$transaction": stream.ErrName,
		docsRoot + long + "a":                  errLongName,
	} {
		if got, err := targetOf(t, path); !errors.Is(err, want) {
			t.Errorf("%s: %+v, %v, want %v", path, got, err, want)
		}
	}
}

func TestAllURLsOfAStreamNameTheSameStream(t *testing.T) {
	s := serve(t, nil)
	s.expect(s.do("PUT", "/docs", ""), http.StatusCreated)
	for _, urls := range [][]string{
		{docsRoot + "run/log", "/docs/run/log"},
		{AliasRoot + "a/b/c", Root + "a/b/c", RootOf("v1") + "a/b/c"},
	} {
		s.create(urls[0], "text/plain", "")
		for _, u := range urls {
			s.expect(s.do("POST", u, "x", "Content-Type", "text/plain"), http.StatusNoContent)
		}
		for _, u := range urls {
			if r := s.do("GET", u, ""); r.body != strings.Repeat("x", len(urls)) {
				t.Errorf("%s: %d %s", u, r.status, r.body)
			}
		}
	}
}

func TestLinksAndForksStayInTheRoot(t *testing.T) {
	for _, root := range []string{Root, AliasRoot, RootOf("v1"), docsRoot} {
		t.Run(root, func(t *testing.T) {
			s := serve(t, nil)
			s.expect(s.do("PUT", "/docs", ""), http.StatusCreated)
			s.http.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
			const path = "a%20b/c/attrs"
			s.expect(s.create(root+path, "application/json", "[1,2]"), http.StatusCreated, "Location", s.http.URL+root+path)
			for fork, from := range map[string]string{"f/1/x": path, "f/2/x": root + path} {
				s.create(root+fork, "application/json", "[3]", hForkedFrom, from)
				if r := s.do("GET", root+fork, ""); r.body != "[1,\n2,\n3]" {
					t.Errorf("a fork of %s: %d %s", from, r.status, r.body)
				}
				s.expect(s.do("DELETE", root+fork, ""), http.StatusNoContent)
			}
			tail := s.do("HEAD", root+path, "").header.Get("Stream-Next-Offset")
			snapshot := root + "__ds/snapshot/" + path + "?offset=" + tail
			s.expect(s.do("PUT", snapshot, "state", "Content-Type", "text/plain"), http.StatusNoContent)
			s.expect(s.do("GET", root+"__ds/snapshot/"+path, ""), http.StatusTemporaryRedirect, "Location", s.http.URL+snapshot)
			s.expect(s.do("PUT", root+"__ds/retention/"+path+"?offset="+tail, ""), http.StatusNoContent)
			s.expect(s.do("GET", root+path+"?record=0", ""), http.StatusGone,
				"Link", "<"+s.http.URL+root+"__ds/bootstrap/"+path+`>; rel="alternate"`)
			if r := s.do("GET", root+"__ds/streams", ""); !strings.Contains(r.body, `"stream_id":"a b/c/attrs"`) {
				t.Errorf("listing: %d %s", r.status, r.body)
			}
		})
	}
}

func TestATransactionAtARootReachesNamesThatAShortURLCannot(t *testing.T) {
	s := serve(t, nil)
	s.expect(s.do("PUT", "/docs", ""), http.StatusCreated)
	s.create(docsRoot+"run/attrs", "text/plain", "")
	transact := func(url, member string) reply {
		return s.do("POST", url+"run/$transaction", `{"operations":[{"stream":"`+member+`","content_type":"text/plain","payload_base64":"eA=="}]}`,
			"Content-Type", "application/json")
	}
	s.expect(transact(docsRoot, "attrs"), http.StatusOK)
	s.expect(transact("/docs/", "attrs"), http.StatusBadRequest)
	s.expect(transact(docsRoot, "$transaction"), http.StatusBadRequest)
	s.expect(transact(docsRoot, "a/b"), http.StatusBadRequest)
	s.expect(s.do("PUT", docsRoot+"run/$transaction", ""), http.StatusMethodNotAllowed)
	if r := s.do("GET", docsRoot+"run/attrs", ""); r.body != "x" {
		t.Errorf("%d %s", r.status, r.body)
	}
}

func TestRootsServeDeepPathsAndSubscriptions(t *testing.T) {
	s := serve(t, func(o *Options) {
		o.Control = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	})
	s.expect(s.do("PUT", "/docs", ""), http.StatusCreated)
	s.create(docsRoot+"a/b", "text/plain", "")
	s.create(AliasRoot+"a/b/c", "text/plain", "")
	s.expect(s.do("GET", Root+"__ds/jwks.json", ""), http.StatusOK)
	for _, step := range []struct {
		method, path string
		headers      []string
		want         int
	}{
		{"PUT", docsRoot + "a/b/c", nil, http.StatusCreated},
		{"GET", docsRoot + "a/b/c", nil, http.StatusOK},
		{"GET", docsRoot + "__ds/attrs/a/b/c", nil, http.StatusOK},
		{"PUT", "/docs/fork", []string{hForkedFrom, docsRoot + "a/b/c"}, http.StatusCreated},
		{"GET", docsRoot + "__ds/jwks.json", nil, http.StatusOK},
		{"GET", AliasRoot + "__ds/jwks.json", nil, http.StatusOK},
	} {
		s.expect(s.do(step.method, step.path, "", step.headers...), step.want)
	}
}

func TestASubscriptionBelowAPrefixIsAStreamWithAWarning(t *testing.T) {
	var log bytes.Buffer
	s := serve(t, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	s.expect(s.do("PUT", "/docs", ""), http.StatusCreated)
	const warning = `299 - "this URL names a stream, not a subscription: use `
	for path, want := range map[string]string{
		Root + "svc/__ds/subscriptions/s":    warning + `/v1/stream/__ds/subscriptions/s, or create a bucket and use /v1/buckets/{bucket}/stream/__ds/subscriptions/s"`,
		Root + "acme/__ds/subscriptions/s":   warning + `/v1/stream/__ds/subscriptions/s, or create a bucket and use /v1/buckets/acme/stream/__ds/subscriptions/s"`,
		docsRoot + "a/__ds/subscriptions/\"": warning + `/v1/buckets/docs/stream/__ds/subscriptions/%22"`,
		Root + "svc/__ds/other":              "",
	} {
		s.expect(s.create(path, "application/json", "{}"), http.StatusCreated, "Warning", want)
		if r := s.do("GET", path, ""); r.body != "[{}]" {
			t.Errorf("%s: %d %s", path, r.status, r.body)
		}
	}
	if strings.Count(log.String(), "level=WARN") != 1 || !strings.Contains(log.String(), "not a subscription: use /v1/") {
		t.Errorf("want one warning in the log:\n%s", &log)
	}
}

func TestAnEncodedSlashInAShortURLNamesTheURLThatWorks(t *testing.T) {
	s := serve(t, nil)
	s.expect(s.do("PUT", "/chat", ""), http.StatusCreated)
	for path, works := range map[string]string{
		"/streams/runs%2F7":      "/v1/stream/streams/runs%2F7",
		"/chat/streams/runs%2F7": "/v1/buckets/chat/stream/streams/runs%2F7",
	} {
		if r := s.do("PUT", path, ""); r.status != http.StatusBadRequest || !strings.Contains(r.body, "use "+works) {
			t.Errorf("%s: %d %s", path, r.status, r.body)
		}
		s.expect(s.do("PUT", works, ""), http.StatusCreated)
	}
}
