package httpapi

import (
	"strings"
	"testing"

	"ursula/core/stream"
)

func TestAttributesHaveOneForm(t *testing.T) {
	for text, want := range map[string]string{
		`{}`:                                     "",
		` { "title" : null, "metadata" : { } } `: "",
		`{"title":""}`:                           `{"title":""}`,
		`{"metadata":{"b":1.50,"a":[]},"title":"<ü"}`: `{"title":"<ü","metadata":{"a":[],"b":1.50}}`,
		`{"metadata":{"n":12345678901234567890}}`:     `{"metadata":{"n":12345678901234567890}}`,
	} {
		if got, err := parseAttributes([]byte(text)); err != nil || string(got) != want {
			t.Errorf("%s: %s, %v; want %s", text, got, err, want)
		}
	}
}

// Attributes are replaced as a whole, also of a closed stream, and change nothing else of it.
func TestAttributes(t *testing.T) {
	s := serve(t, nil)
	const attrs = "__ds/attrs/s"
	s.expect(s.do("GET", attrs, ""), 404)
	s.expect(s.do("PUT", attrs, `{}`, "Content-Type", "application/json"), 404)
	s.create("s", "text/plain", "abc", "Stream-Closed", "true")
	if r := s.do("GET", attrs, ""); r.status != 200 || r.body != "{}" || r.header.Get("Content-Type") != "application/json" {
		t.Errorf("no attributes: %+v", r)
	}
	before := s.do("GET", "s", "")
	s.expect(s.do("PUT", attrs, `{"title": "a"}`, "Content-Type", "application/json; charset=utf-8"), 204)
	if r := s.do("GET", attrs, ""); r.body != `{"title":"a"}` {
		t.Errorf("read %s", r.body)
	}
	s.expect(s.do("GET", "s", ""), 200, "ETag", before.header.Get("ETag"), "Stream-Next-Offset", before.header.Get("Stream-Next-Offset"))
	s.expect(s.do("PUT", "s", "abc", "Content-Type", "text/plain", "Stream-Closed", "true"), 409)
	s.expect(s.do("PUT", "s", "abc", "Content-Type", "text/plain", "Stream-Closed", "true", "Stream-Attrs", `{"title":"a"}`), 200)
	s.expect(s.do("PUT", attrs, `{}`, "Content-Type", "application/json"), 204)
	s.expect(s.do("PUT", "s", "abc", "Content-Type", "text/plain", "Stream-Closed", "true"), 200)
	s.expect(s.do("DELETE", attrs, ""), 405, "Allow", "GET, HEAD, PUT, OPTIONS")
}

func TestAttributesThatAreRefused(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "", "Stream-Attrs", `{"metadata":{"a":1}}`)
	long := `{"title":"` + strings.Repeat("x", stream.MaxAttributes) + `"}`
	for _, text := range []string{``, `null`, `"title"`, `[{"title":"a"}]`, `{"title":1}`, `{"metadata":[]}`, `{"title":"a"`, long,
		`{"owner":"ann"}`, `{"title":"a","owner":null}`, `{"Title":"a"}`, `{"title":"` + "\xe4" + `"}`,
		`{"title":"` + strings.Repeat("\u2028", stream.MaxAttributes/4) + `"}`} {
		s.expect(s.do("PUT", "__ds/attrs/s", text, "Content-Type", "application/json"), 400)
		s.expect(s.do("PUT", "new", "", "Stream-Attrs", text), 400)
	}
	s.expect(s.do("PUT", "__ds/attrs/s", `{}`), 400)
	s.expect(s.do("PUT", "__ds/attrs/s", `{}`, "Content-Type", "application/json5"), 400)
	if r := s.do("GET", "__ds/attrs/s", ""); r.body != `{"metadata":{"a":1}}` {
		t.Errorf("read %s", r.body)
	}
}
