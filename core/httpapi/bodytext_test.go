package httpapi

import (
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"ursula/core/base/textfile"
)

func TestInterpretedBodiesAreDecodedLikeFiles(t *testing.T) {
	s := serve(t, nil)
	s.affine(map[string]string{"ä": "text/plain"})
	s.create("ä", "text/plain", "", hStreamClosed, "true")
	for _, c := range []struct{ method, path, text, code string }{
		{"PUT", "__ds/attrs/ä", `{"title":"ä"}`, "invalid-attributes"},
		{"POST", "/work/run/$transaction", `{"operations":[{"stream":"ä","content_type":"text/plain","payload_base64":"MQ=="}]}`, "invalid-transaction"},
		{"POST", followPath, `{"streams":[{"stream_id":"ä"}]}`, "invalid-stream-list"},
	} {
		text := c.text + strings.Repeat(" \r\n", freeBody/2) // large enough to reserve memory
		send := func(body string, err error) reply {
			if err != nil {
				t.Fatal(err)
			}
			return s.do(c.method, c.path, body, "Content-Type", "application/json")
		}
		for _, r := range []reply{
			send(textfile.BOM+text, nil),
			send(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)),
			send(unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(text)),
		} {
			if r.status/100 != 2 || strings.Contains(r.body, "error") {
				t.Errorf("%s: %d %s", c.path, r.status, r.body)
			}
		}
		for cause, r := range map[string]reply{
			"0xE4 is not UTF-8":         send(charmap.Windows1252.NewEncoder().String(text)),
			"without a byte order mark": send(unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder().String(text)),
		} {
			if r.status != 400 || !strings.Contains(r.body, c.code) || !strings.Contains(r.body, cause) {
				t.Errorf("%s: %d %s, want %q", c.path, r.status, r.body, cause)
			}
		}
	}
	if r := s.do("GET", "__ds/attrs/ä", ""); r.body != `{"title":"ä"}` {
		t.Errorf("the attributes are %s", r.body)
	}
}

func TestTheSubscriptionAPIRefusesOtherEncodingsInItsOwnForm(t *testing.T) {
	r := serve(t, nil).do("PUT", "__ds/subscriptions/s", `{"pattern":"`+"\xe4"+`"}`)
	if r.status != 400 || !strings.Contains(r.body, `"INVALID_REQUEST"`) || !strings.Contains(r.body, "column 13") {
		t.Errorf("%d %s", r.status, r.body)
	}
}
