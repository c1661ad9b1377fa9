package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

func (s *server) listing(query string) (page streamList, bytes int) {
	s.t.Helper()
	r := s.do("GET", "__ds/streams?"+query, "")
	s.expect(r, 200)
	if err := json.Unmarshal([]byte(r.body), &page); err != nil || page.Count != len(page.Streams) {
		s.t.Fatalf("%.200s: %v", r.body, err)
	}
	return page, len(r.body)
}

func (s *server) setAttributes(name, attributes string) {
	s.t.Helper()
	s.expect(s.do("PUT", "__ds/attrs/"+name, attributes, "Content-Type", "application/json"), 204)
}

// hookedHead calls a function before each look-up, which may fail it.
type hookedHead struct {
	store.Reader
	before func(stream.Name) error
}

func (r hookedHead) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	if err := r.before(name); err != nil {
		return stream.Info{}, err
	}
	return r.Reader.Head(ctx, name)
}

func TestListingsHaveTheAttributesOfReadableStreams(t *testing.T) {
	var down atomic.Bool
	s := serve(t, func(o *Options) {
		o.Access = policyFunc(func(op access.Operation, name string) error {
			if op == access.Read && name == "v1/b-secret" {
				return access.ErrDenied
			}
			return nil
		})
		o.Present = hookedHead{o.Reader, func(name stream.Name) error {
			switch {
			case down.Load():
				return store.ErrUnavailable
			case name == "v1/d-deleted":
				return stream.ErrNotFound
			}
			return nil
		}}
	})
	for _, name := range []string{"a", "b-secret", "d-deleted"} {
		s.create(name, "text/plain", "", "Stream-Attrs", `{"title":"<t>"}`)
	}
	s.create("c", "text/plain", "")
	const plain = "a= b-secret= c= d-deleted= "
	for query, want := range map[string]string{"": plain, "attrs=false": plain, "attrs=true": `a={"title":"<t>"} b-secret= c={} `} {
		page, _ := s.listing(query)
		got := ""
		for _, d := range page.Streams {
			if got += fmt.Sprintf("%s=%s ", d.Stream, string(d.Attributes)); d.Written == 0 {
				t.Errorf("%q: %s has no time of its last write", query, d.Stream)
			}
		}
		if got != want || page.Next != "d-deleted" {
			t.Errorf("%q: %s up to %q, want %s", query, got, page.Next, want)
		}
	}
	for _, path := range []string{"__ds/streams?attrs", "__ds/streams?attrs=1", "__ds/streams?live=sse&attrs=yes", "/v1/buckets?attrs=true"} {
		s.expect(s.do("GET", path, ""), 400)
	}
	down.Store(true)
	s.expect(s.do("GET", "__ds/streams?attrs=true", ""), 503)
}

func TestLargeAttributesEndAPageEarly(t *testing.T) {
	testtier.Large(t)
	const streams = 150
	s := serve(t, nil)
	large := `{"title":"` + strings.Repeat("<", stream.MaxAttributes-12) + `"}`
	for i := range streams {
		s.create(fmt.Sprintf("%03d", i), "text/plain", "", "Stream-Attrs", large)
	}
	seen := 0
	for page := (streamList{More: true}); page.More; {
		var bytes int
		if page, bytes = s.listing("attrs=true&after=" + page.Next); bytes > maxListedAttributes*11/10 {
			t.Fatalf("a page has %d bytes", bytes)
		}
		for _, d := range page.Streams {
			if d.Stream != fmt.Sprintf("%03d", seen) || string(d.Attributes) != large {
				t.Fatalf("entry %d is %s with %d bytes of attributes", seen, d.Stream, len(d.Attributes))
			}
			seen++
		}
	}
	if seen != streams {
		t.Fatalf("%d streams were listed, want %d", seen, streams)
	}
}

func TestFollowAPrefixWithAttributes(t *testing.T) {
	var fail atomic.Bool
	s := serve(t, func(o *Options) {
		o.Present = hookedHead{o.Reader, func(name stream.Name) error {
			if name == "v1/run-2" && fail.Swap(false) {
				return store.ErrUnavailable
			}
			return nil
		}}
	})
	s.create("run-1", "text/plain", "", "Stream-Attrs", `{"title":"one"}`)
	s.create("run-2", "text/plain", "")
	expect := func(rs reports, event, name, attributes string) {
		t.Helper()
		var d streamDocument
		e, _ := rs.next()
		err := json.Unmarshal([]byte(e.data), &d)
		if err != nil || e.kind != event || d.Stream != name || string(d.Attributes) != attributes || (d.Written != 0) != (event == "stream") {
			t.Fatalf("%+v, want %s of %q with %s", e, event, name, attributes)
		}
	}
	fail.Store(true) // the listing goes on where it has failed
	with, plain := s.reports("GET", followPath+"&prefix=run-&attrs=true", ""), s.reports("GET", followPath+"&prefix=run-", "")
	for rs, attributes := range map[*reports][2]string{&with: {`{"title":"one"}`, "{}"}, &plain: {}} {
		expect(*rs, "listing", "", "")
		expect(*rs, "stream", "run-1", attributes[0])
		expect(*rs, "stream", "run-2", attributes[1])
		expect(*rs, "listed", "", "")
	}
	s.setAttributes("run-1", `{"title":"new"}`)
	expect(with, "stream", "run-1", `{"title":"new"}`)
	s.setAttributes("run-1", `{}`)
	expect(with, "stream", "run-1", `{}`)
	s.push("run-2", "text/plain", "x", false)
	expect(with, "stream", "run-2", `{}`)
	expect(plain, "stream", "run-2", "")
}
