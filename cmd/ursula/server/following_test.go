package server

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access/signedurl"
	"ursula/core/httpapi/access/tokenfile"
	"ursula/integration/lib/wire"
)

func bearer(token string) wire.Field {
	return wire.Field{Name: "Authorization", Value: "Bearer " + token}
}

// awaitReport skips events until one of a stream arrives.
func awaitReport(t *testing.T, reports *wire.Reports, event, stream string) wire.Report {
	t.Helper()
	for {
		r, err := reports.Next()
		if err != nil {
			t.Fatalf("waiting for %s of %q: %v", event, stream, err)
		}
		if r.Event == event && r.Stream == stream {
			return r
		}
	}
}

func TestFollowingWithCredentialsOnANodeAndAnEdge(t *testing.T) {
	t.Parallel()
	entry := func(subject string) (token, text string) {
		token, hash := tokenfile.New()
		return token, fmt.Sprintf("[[token]]\nsubject = %q\nsha256 = %q\n", subject, hash)
	}
	owner, kept := entry("owner")
	guest, deleted := entry("guest")
	secret := strings.Repeat("s", 32)
	keys, _ := signedurl.ParseKeys([]byte(secret))
	signed, err := keys.Sign(signedurl.Permission{Prefix: "ann/", May: []string{"read"}}, time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	access := config.Access{Auth: config.AuthTokens, Tokens: write(t, "tokens", kept+deleted), URLKey: write(t, "key", secret), Policy: write(t, "policy", `
		public = [{streams = ["news"]}]
		allow = [{subject = "owner", may = ["read", "append", "create", "delete"], streams = ["**"]}, {subject = "guest", may = ["read"], streams = ["ann/**"]}]
		limit = [{subject = "guest", concurrent = 1, requests-per-second = 1}]`)}
	servers := nodeAndEdge(t, access)
	node := wire.New(strings.TrimSuffix(servers[0].url, wire.Root))
	change := func(method, name, body string, fields ...wire.Field) {
		t.Helper()
		if reply, err := node.Do(t.Context(), method, name, []byte(body), append(fields, bearer(owner))...); err != nil || !reply.OK() {
			t.Fatal(reply, err)
		}
	}
	opened := func(reports *wire.Reports, err error) *wire.Reports {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { reports.Close() })
		return reports
	}
	for _, name := range []string{"ann/1", "ann/2", "anna/1", "news"} {
		change("PUT", name, "x")
	}
	wanted := []wire.Wanted{{Stream: "anna/1"}, {Stream: "ann/1"}, {Stream: "ann/2"}, {Stream: "news"}}
	var revocable []*wire.Reports
	for i, s := range servers {
		c := wire.New(strings.TrimSuffix(s.url, wire.Root))
		for credential, status := range map[string]float64{guest: 404, signed: 404, "": 401} {
			var fields []wire.Field
			if credential != "" {
				fields = append(fields, bearer(credential))
			}
			list := opened(c.FollowList(t.Context(), wanted, fields...))
			if r := awaitReport(t, list, "error", "anna/1"); r.Status != status {
				t.Errorf("a forbidden stream: %+v", r)
			}
			awaitReport(t, list, "data", map[bool]string{true: "news", false: "ann/2"}[credential == ""])
			if credential == guest {
				revocable = append(revocable, list)
			}
		}
		_, invalid := c.FollowList(t.Context(), wanted, bearer("unknown"))
		_, limited := c.FollowList(t.Context(), wanted, bearer(guest))
		_, wider := c.FollowPrefix(t.Context(), "ann", bearer(signed))
		_, anonymous := c.FollowPrefix(t.Context(), "news")
		if got := fmt.Sprint(invalid, limited, wider, anonymous); got != "follow: status 401 follow: status 429 follow: status 403 follow: status 401" {
			t.Error(got)
		}

		prefix, name := opened(c.FollowPrefix(t.Context(), "ann/run-", bearer(signed))), fmt.Sprint("ann/run-", i)
		awaitReport(t, prefix, "listed", "")
		change("PUT", name, "", wire.TTL(2*time.Second))
		awaitReport(t, prefix, "deleted", name)
	}

	if err := os.Rename(write(t, "tokens", kept), access.Tokens); err != nil {
		t.Fatal(err)
	}
	for _, s := range servers {
		await(t, func() (bool, string) {
			status, text := exchange(t, s.request(t, "GET", s.url+"ann/1", ""), guest, false)
			return status == 401, text
		})
	}
	change("POST", "ann/1", "secret")
	for _, list := range revocable {
		for r, err := list.Next(); err != io.EOF; r, err = list.Next() {
			if err != nil || r.Event == "error" || strings.Contains(string(r.Base64), "secret") {
				t.Fatalf("after the revocation: %+v, %v", r, err)
			}
		}
	}
}
