package httpapi

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"ursula/core/stream"
)

func targetOf(t *testing.T, path string) (target, error) {
	t.Helper()
	u, err := url.ParseRequestURI(path)
	if err != nil {
		t.Fatal(err)
	}
	return parseTarget(u)
}

func TestTargets(t *testing.T) {
	const v1 = stream.DefaultBucket
	for path, want := range map[string]struct {
		bucket, part, at, url string
		name                  stream.Name
		affine                bool
	}{
		"/v1/stream/a/b":                                 {bucket: v1, name: "v1/a/b", url: "/v1/stream/a/b"},
		"/v1/stream/a%2Fsnapshot":                        {bucket: v1, name: "v1/a/snapshot", url: "/v1/stream/a/snapshot"},
		"/v1/stream/%C3%BC%20x?offset=-1":                {bucket: v1, name: "v1/ü x", url: "/v1/stream/%C3%BC%20x"},
		"/v1/stream/__ds/snapshot/a/b?offset=1%5F2":      {bucket: v1, name: "v1/a/b", part: partSnapshot, at: "1_2", url: "/v1/stream/a/b"},
		"/v1/stream/__ds/append-batch/attrs":             {bucket: v1, name: "v1/attrs", part: partBatch, url: "/v1/stream/attrs"},
		"/v1/stream/__ds/streams?limit=1":                {bucket: v1, part: partStreams},
		"/v1/stream/__ds/subscriptions/a":                {bucket: v1, part: reserved},
		"/v1/stream/__ds":                                {bucket: v1, part: reserved},
		"/v1/stream/__ds/snapshot":                       {bucket: v1, part: reserved},
		"/v1/stream/__ds/$transaction/a":                 {bucket: v1, part: reserved},
		"/v1/buckets":                                    {part: partBuckets},
		"/docs":                                          {bucket: "docs", url: "/docs"},
		"/docs/streams":                                  {bucket: "docs", part: partStreams, url: "/docs"},
		"/docs/a%20b":                                    {bucket: "docs", name: "docs/a b", url: "/docs/a%20b"},
		"/docs/snapshot":                                 {bucket: "docs", name: "docs/snapshot", url: "/docs/snapshot"},
		"/docs/run/log":                                  {bucket: "docs", name: "docs/run/log", affine: true, url: "/docs/run/log"},
		"/docs/streams/log":                              {bucket: "docs", name: "docs/streams/log", affine: true, url: "/docs/streams/log"},
		"/docs/a/snapshot":                               {bucket: "docs", name: "docs/a", part: partSnapshot, url: "/docs/a"},
		"/docs/a/snapshot/1_2":                           {bucket: "docs", name: "docs/a", part: partSnapshot, at: "1_2", url: "/docs/a"},
		"/docs/a/retention/1%5F2":                        {bucket: "docs", name: "docs/a", part: partRetention, at: "1_2", url: "/docs/a"},
		"/docs/run/log/bootstrap":                        {bucket: "docs", name: "docs/run/log", part: partBootstrap, affine: true, url: "/docs/run/log"},
		"/docs/run/log/snapshot/1_2":                     {bucket: "docs", name: "docs/run/log", part: partSnapshot, at: "1_2", affine: true, url: "/docs/run/log"},
		"/docs/run/$transaction":                         {bucket: "docs", name: "docs/run", part: partTransaction, affine: true, url: "/docs/run"},
		"/" + strings.Repeat("b", 64) + "/a":             {bucket: strings.Repeat("b", 64), name: stream.Name(strings.Repeat("b", 64) + "/a"), url: "/" + strings.Repeat("b", 64) + "/a"},
		"/docs/" + strings.Repeat("a", 122-len("docs/")): {bucket: "docs", name: stream.Name("docs/" + strings.Repeat("a", 117)), url: "/docs/" + strings.Repeat("a", 117)},
	} {
		got, err := targetOf(t, path)
		if want.url != "" && got.url() != want.url {
			t.Errorf("%s: URL %s, want %s", path, got.url(), want.url)
		}
		root, _, _, _ := CutRoot(path)
		if err != nil || got != (target{root: root, bucket: want.bucket, name: want.name, part: want.part, at: want.at, affine: want.affine}) {
			t.Errorf("%s: %+v, %v\nwant %+v", path, got, err, want)
		}
	}
}

func TestPathsThatNameNothing(t *testing.T) {
	for path, want := range map[string]error{
		"/v1/stream":                        errNoRoute,
		"/v1/stream/":                       errNoRoute,
		"/v1/":                              errNoRoute,
		"/v1/cluster":                       errNoRoute,
		"/docs/a/b/c":                       errNoRoute,
		"/docs/a/b/c/d/e/f":                 errNoRoute,
		"/docs/a/b/$transaction":            errNoRoute,
		"/doc":                              errBucketName,
		"/favicon.ico":                      errBucketName,
		"/Docs/a":                           errBucketName,
		"/healthz":                          errBucketName,
		"//docs/a":                          errBucketName,
		"/" + strings.Repeat("b", 65):       errBucketName,
		"/docs/":                            stream.ErrName,
		"/docs/a/":                          stream.ErrName,
		"/docs/a%2Fb":                       stream.ErrName,
		"/docs/a..b":                        stream.ErrName,
		"/docs/%00":                         stream.ErrName,
		"/docs/%ff":                         stream.ErrName,
		"/docs/streams/attrs":               stream.ErrName,
		"/docs/run/attrs/attrs":             stream.ErrName,
		"/docs/" + strings.Repeat("a", 118): stream.ErrName,
	} {
		if got, err := targetOf(t, path); !errors.Is(err, want) {
			t.Errorf("%s: %+v, %v, want %v", path, got, err, want)
		}
	}
}

func TestStreamsOfAMissingBucket(t *testing.T) {
	s := serve(t, nil)
	for _, path := range []string{"/docs", "/docs/a", "/docs/a/b"} {
		res, err := s.http.Client().Get(s.http.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %d", path, res.StatusCode)
		}
	}
}

func TestFirstMistakesGetARemedy(t *testing.T) {
	s := serve(t, nil)
	for path, want := range map[string][]string{
		"/v1/stream/a?offset=0":            {"invalid-offset", "-1 for the start"},
		"/v1/stream/a?live=sse":            {"invalid-parameter", "offset=-1"},
		"/v1/stream/a?offset=-1&live=true": {"invalid-parameter", "live=sse or live=long-poll"},
		"/healthz":                         {"invalid-bucket", "admin port"},
		"/console/":                        {"invalid-bucket", "admin port"},
	} {
		res, err := s.http.Client().Get(s.http.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if text := string(body); res.StatusCode != http.StatusBadRequest || !strings.Contains(text, want[0]) || !strings.Contains(text, want[1]) {
			t.Errorf("%s: %d %s, want 400 with %q", path, res.StatusCode, body, want)
		}
	}
}
