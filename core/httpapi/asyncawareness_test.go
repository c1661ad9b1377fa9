package httpapi_test

import (
	"strings"
	"testing"
)

const channelURL = textURL + "?awareness=default"

func annPosts(body string, headers ...string) string {
	return rawRequest("POST", channelURL, body, append(headers, asAnn, typeText)...)
}

func TestEventLoopsKeepAwarenessOutOfTheStream(t *testing.T) {
	p := openPublicPort(t, true, "")
	const origin = "Origin: https://app.example"
	// This request looks up the stream.
	slow, _, _ := strings.Cut(p.expect(p.send(annPosts("1", origin)), 204), "Stream-Next-Offset")
	fast, _, _ := strings.Cut(p.expect(p.send(annPosts("2", origin)), 204), "Stream-Next-Offset")
	if slow != fast {
		t.Errorf("a goroutine answers %s, and a loop %s", slow, fast)
	}
	p.expect(p.send(annPosts("3")+annAppends("a")+annPosts("4")+annPosts("5")+annAppends("b")+annAppends("c")), 204, 204, 204, 204, 204, 204)
	p.expect(p.send(annPosts("")+annPosts(strings.Repeat("x", 11<<10))), 400, 413)
	p.expect(p.send(rawRequest("POST", channelURL, "x", typeText)), 401)
	p.expect(p.send(annPosts("x", "Origin: https://other.example")), 403)
	for _, query := range []string{"?awareness", "?awareness=", "?max_bytes=1;awareness=default"} {
		p.expect(p.send(rawRequest("POST", textURL+query, "x", asAnn, typeText)), 400)
	}
	for url, want := range map[string]string{textURL: " abc", channelURL: " 12345"} {
		if got := p.expect(p.send(rawRequest("GET", url, "", asAnn)), 200); !strings.HasSuffix(got, want) {
			t.Errorf("%s: %s", url, got)
		}
	}
}

func TestAwarenessCountsOnceInARateLimit(t *testing.T) {
	p := openPublicPort(t, true, "requests-per-second = 4") // the creation has taken one
	p.expect(p.send(strings.Repeat(annPosts("a"), 4)), 204, 204, 204, 429)
}
