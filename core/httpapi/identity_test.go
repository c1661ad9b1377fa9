package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ursula/core/httpapi/httpapitest"
	"ursula/core/stream"
)

// frozen returns a function that sends requests to a handler whose clock stands still.
func frozen(t *testing.T, change func(*Options)) func(status int, method, url, body string, headers ...string) *httptest.ResponseRecorder {
	st := httpapitest.New()
	st.Now = func() time.Time { return time.Unix(1e9, 0) }
	h := newHandler(st, change)
	return func(status int, method, url, body string, headers ...string) *httptest.ResponseRecorder {
		t.Helper()
		r, w := httptest.NewRequest(method, url, strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/json")
		for i := 0; i < len(headers); i += 2 {
			r.Header.Add(headers[i], headers[i+1])
		}
		if h.ServeHTTP(w, r); w.Code != status {
			t.Fatalf("%s %s %v: %d %s, want %d", method, url, headers, w.Code, w.Body, status)
		}
		return w
	}
}

func TestResponsesNameTheIdentity(t *testing.T) {
	do := frozen(t, nil)
	seen := map[string]bool{}
	check := func(name string, headers ...string) {
		t.Helper()
		identity := do(201, http.MethodPut, Root+name, "", headers...).Header().Get(hIdentity)
		if !stream.IsIdentity(identity) || seen[identity] {
			t.Fatalf("%s has the identity %q, after %v", name, identity, seen)
		}
		seen[identity] = true
		for _, w := range []*httptest.ResponseRecorder{do(200, http.MethodHead, Root+name, ""), do(200, http.MethodGet, Root+"__ds/bootstrap/"+name, "")} {
			if h := w.Header(); h.Get(hIdentity) != identity || h.Get(hCreatedAt) != "2001-09-09T01:46:40.000Z" {
				t.Errorf("%s with the identity %s has the headers %v", name, identity, h)
			}
		}
		if got := do(200, http.MethodPut, Root+name, "", headers...).Header().Get(hIdentity); got != identity {
			t.Errorf("a repeated create names %q, want %q", got, identity)
		}
		if list := do(200, http.MethodGet, Root+"__ds/streams", "").Body.String(); !strings.Contains(list, `"identity":"`+identity+`"`) {
			t.Errorf("the listing lacks %s: %s", identity, list)
		}
	}
	for range 3 { // all in one millisecond
		check("s")
		do(204, http.MethodDelete, Root+"s", "")
	}
	check("source", hIdentity, "given")
	check("fork", hForkedFrom, "source")
}

func TestCreateWithAnIdentity(t *testing.T) {
	do := frozen(t, nil)
	longest := strings.Repeat("aZ0_-xyz", 8)
	for _, bad := range []string{"", longest + "a", "a b", `"a"`, "a,b", "é"} {
		do(400, http.MethodPut, Root+"s", "", hIdentity, bad)
	}
	do(400, http.MethodPut, Root+"s", "", hIdentity, "a", hIdentity, "b")
	do(201, http.MethodPut, Root+"s", "", hIdentity, longest)
	do(200, http.MethodPut, Root+"s", "", hIdentity, longest)
	do(409, http.MethodPut, Root+"s", "", hIdentity, "other")
	if got := do(200, http.MethodPut, Root+"s", "").Header().Get(hIdentity); got != longest {
		t.Errorf("identity %q, want %q", got, longest)
	}
	derived := do(201, http.MethodPut, Root+"t", "").Header().Get(hIdentity)
	do(200, http.MethodPut, Root+"t", "", hIdentity, derived)
	do(409, http.MethodPut, Root+"t", "", hIdentity, longest)
}

func TestWritesMatchTheIdentity(t *testing.T) {
	do := frozen(t, nil)
	const url = "/work/k/s"
	do(201, http.MethodPut, "/work", "")
	do(201, http.MethodPut, "/work/k/first", "")
	producer := []string{hProducerID, "p", hProducerEpoch, "0", hProducerRange, "0-1"}
	write := func(identity string, statuses ...int) (bodies []string) {
		t.Helper()
		const one = `"content_type":"application/json","payload_base64":"MQ=="`
		for i, r := range []struct {
			method, url, body string
			headers           []string
		}{
			{http.MethodPost, url, "[1,2]", producer},
			{http.MethodPost, url, "[1,2]", producer},
			{http.MethodPost, url + "/append-batch", "\x00\x00\x00\x013", nil},
			{http.MethodPost, "/work/k/$transaction", `{"operations":[{"stream":"first",` + one + `},{"stream":"s",` + one + `,"identity_match":"` + identity + `"}]}`, nil},
			{http.MethodPost, url, "", []string{hStreamClosed, "true"}},
			{http.MethodDelete, url, "", nil},
		} {
			if !strings.HasSuffix(r.url, "$transaction") {
				r.headers = append([]string{hIdentityMatch, identity}, r.headers...)
			}
			bodies = append(bodies, do(statuses[i], r.method, r.url, r.body, r.headers...).Body.String())
		}
		return bodies
	}
	write("any", 404, 404, 404, 404, 404, 404)
	identity := do(201, http.MethodPut, url, "").Header().Get(hIdentity)
	write("a.b", 400, 400, 400, 400, 400, 400)
	for _, body := range write("other", 412, 412, 412, 412, 412, 412) {
		if !strings.Contains(body, `"code":"identity-mismatch"`) {
			t.Errorf("the refusal is %s", body)
		}
	}
	for _, url := range []string{url, "/work/k/first"} {
		if w := do(200, http.MethodGet, url, ""); strings.TrimSpace(w.Body.String()) != "[]" || w.Header().Get(hStreamClosed) != "" {
			t.Errorf("refused writes have changed %s: %s %v", url, w.Body, w.Header())
		}
	}
	write(identity, 200, 204, 200, 200, 204, 204)

	// Neither a known producer nor the closure comes before the identity.
	do(201, http.MethodPut, url, "")
	do(200, http.MethodPost, url, "[1,2]", append(producer, hStreamClosed, "true")...)
	write(identity, 412, 412, 412, 412, 412, 412)
}
