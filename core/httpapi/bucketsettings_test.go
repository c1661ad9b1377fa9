package httpapi

import (
	"strings"
	"testing"
)

func TestSettingsOfABucket(t *testing.T) {
	s := serve(t, nil)
	for _, step := range []struct {
		method, path, body string
		status             int
		want               string
	}{
		{"PATCH", "/docs", `{"max_streams":2}`, 404, "bucket-not-found"},
		{"PUT", "/docs", `{"max_streams":"two"}`, 400, "invalid-settings"},
		{"GET", "/docs", "", 404, "bucket-not-found"},
		{"PUT", "/docs", `{"max_streams":2,"ttl_seconds":60}`, 201, ""},
		{"GET", "/docs", "", 200, `"ttl_seconds":60,"max_streams":2,"streams":0`},
		{"PATCH", "/docs", `{"max_streams":null,"public_read":true}`, 200, `{"ttl_seconds":60,"public_read":true}`},
		{"PATCH", "/docs", `{"streams":0}`, 400, "invalid-settings"},
		{"PATCH", "/docs", "", 400, "invalid-settings"},
		{"PATCH", "/docs", `{"max_streams":` + strings.Repeat(" ", maxSettings) + `1}`, 413, "body-too-large"},
		{"GET", "/v1/buckets", "", 200, `"ttl_seconds":60,"public_read":true}`},
		{"PATCH", "/docs/a", `{}`, 405, "method-not-allowed"},
	} {
		r := s.do(step.method, step.path, step.body)
		if r.status != step.status || !strings.Contains(r.body, step.want) {
			t.Errorf("%s %s %.80s: %d %s, want %d %s", step.method, step.path, step.body, r.status, r.body, step.status, step.want)
		}
	}
}

func TestSettingsMayHaveAByteOrderMark(t *testing.T) {
	s := serve(t, nil)
	s.expect(s.do("PUT", "/docs", "\uFEFF"+`{"keep_days":1}`), 201)
	utf16 := "\xff\xfe{\x00}\x00"
	if r := s.do("PATCH", "/docs", utf16); r.status != 200 || r.body != `{"keep_days":1}` {
		t.Errorf("%d %s", r.status, r.body)
	}
	s.expect(s.do("PATCH", "/docs", utf16[:5]), 400)
}
