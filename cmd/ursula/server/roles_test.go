package server

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access/signedurl"
	"ursula/core/httpapi/access/tokenfile"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const policyFile = `
[[public]]
streams = ["news"]

[[allow]]
subject       = "owner"
may           = ["read", "append", "create", "delete"]
streams       = ["**"]
subscriptions = ["*"]

[[allow]]
subject = "reader"
may     = ["read"]
streams = ["chat/**"]

[[allow]]
subject       = "writer"
may           = ["read", "append", "create"]
streams       = ["chat/**"]
subscriptions = ["writer-*"]

[[allow]]
subject = "operator"
may     = ["administer"]
`

// decisions lists what each role gets for each request. "ROLE" is the name of the role.
// The stream secret/b exists, and secret/missing does not.
const decisions = `
                                              nobody reader writer owner operator url
GET     chat/a                                401    200    200    200   404      200
HEAD    chat/a                                401    200    200    200   404      200
GET     chat/a?live=long-poll&offset=-1       401    200    200    200   404      200
GET     chat/b                                401    200    200    200   404      404
POST    chat/a                                401    403    204    204   404      403
PUT     chat/new-ROLE                         401    403    201    201   403      403
DELETE  chat/b                                401    403    403    204   404      404
GET     secret/b                              401    404    404    200   404      404
HEAD    secret/b                              401    404    404    200   404      404
POST    secret/b                              401    404    404    204   404      404
PUT     secret/new-ROLE                       401    403    403    201   403      403
DELETE  secret/b                              401    404    404    204   404      404
GET     secret/missing                        401    404    404    404   404      404
PATCH   chat/a                                405    405    405    405   405      405
OPTIONS secret/b                              204    204    204    204   204      204
GET     news                                  200    200    200    200   200      200
HEAD    news                                  200    200    200    200   200      200
POST    news                                  401    403    403    204   403      403
FORK    chat/a                                401    403    201    201   403      403
FORK    secret/b                              401    403    404    201   403      403
FORK    secret/missing                        401    403    404    404   403      403
FORK    news                                  401    403    403    201   403      403
SUB     writer-1 "streams":["chat/a"]         401    403    201    200   403      403
SUB     writer-2 "streams":["secret/b"]       401    403    404    201   403      403
SUB     writer-3 "pattern":"chat/**"          401    403    201    200   403      403
SUB     writer-4 "pattern":"**"               401    403    403    201   403      403
SUB     owner-1  "streams":["chat/a"]         401    403    403    201   403      403
GET     __ds/subscriptions/writer-1           401    403    200    200   403      403
GET     __ds/subscriptions/owner-1            401    403    403    200   403      403
POST    __ds/subscriptions/owner-1/claim      401    403    403    400   403      403
POST    __ds/subscriptions/owner-1/streams    401    403    403    400   403      403
POST    __ds/subscriptions/owner-1/ack        401    401    401    401   401      401
POST    __ds/subscriptions/owner-1/release    401    401    401    401   401      401
POST    __ds/subscriptions/owner-1/callback   401    401    401    401   401      401
DELETE  __ds/subscriptions/owner-1/streams/a  401    403    403    204   403      403
DELETE  __ds/subscriptions/owner-1            401    403    403    204   403      403
GET     __ds/jwks.json                        200    200    200    200   200      200
POST    __ds/jwks.json                        401    403    403    403   403      403
GET     __ds/unknown                          401    403    403    403   403      403
ADMIN   /metrics                              401    403    403    403   200      403
ADMIN   /healthz                              200    200    200    200   200      200
`

// secured runs a cluster with the policy, and returns credentials by role.
func secured(t *testing.T) ([]running, map[string]string) {
	t.Helper()
	credentials, tokens := map[string]string{"nobody": ""}, ""
	for _, role := range []string{"reader", "writer", "owner", "operator"} {
		token, hash := tokenfile.New()
		credentials[role] = token
		tokens += fmt.Sprintf("[[token]]\nsubject = %q\nsha256 = %q\n", role, hash)
	}
	const secret = "a secret of 32 characters or more"
	keys, err := signedurl.ParseKeys([]byte(secret))
	if err != nil {
		t.Fatal(err)
	}
	credentials["url"], err = keys.Sign(signedurl.Permission{Stream: "chat/a", May: []string{"read"}}, time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	files := config.Access{
		Auth: config.AuthTokens, Tokens: write(t, "tokens", tokens), Policy: write(t, "policy", policyFile), URLKey: write(t, "key", secret),
	}
	return run(t, trio(t, func() config.Config {
		c := plain(t)
		c.AdminListen, c.Access = harness.Address(t, "127.0.0.1"), files
		return c
	})...), credentials
}

func write(t testing.TB, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestEveryRouteByEveryRole sends the credentials in turn as header and as query parameter, to
// one node after the other. Another node often serves requests for subscriptions.
func TestEveryRouteByEveryRole(t *testing.T) {
	t.Parallel()
	nodes, credentials := secured(t)
	lines := strings.Split(strings.Trim(decisions, "\n"), "\n")
	roles := strings.Fields(lines[0])
	for row, line := range lines[1:] {
		request, want := line[:46], strings.Fields(line[46:])
		for i, role := range roles {
			s := nodes[(row+i/2)%3]
			ask := func() (int, string) {
				s.makeStreams(t, credentials["owner"])
				return exchange(t, s.prepare(t, strings.ReplaceAll(request, "ROLE", role)), credentials[role], (row+i)%2 == 0)
			}
			status, body := ask()
			// Groups change their leaders while the machine is busy.
			again := status == http.StatusServiceUnavailable
			for status == http.StatusServiceUnavailable {
				status, body = ask()
			}
			if there := again && status == http.StatusOK && want[i] == "201"; fmt.Sprint(status) != want[i] && !there {
				t.Errorf("%s as %s: %d, want %s\n%s", strings.TrimSpace(request), role, status, want[i], body)
			}
		}
	}
}

// makeStreams creates the streams that exist in the table, if they do not.
func (s running) makeStreams(t *testing.T, owner string) {
	t.Helper()
	for _, stream := range []string{"chat/a", "chat/b", "secret/b", "news"} {
		r := s.request(t, "PUT", s.url+stream, "x")
		r.Header.Set("Authorization", "Bearer "+owner)
		if reply, err := wire.Send(r); err != nil || !reply.OK() {
			t.Fatalf("create %s: %v, %v", stream, reply, err)
		}
	}
}

// prepare makes a request from the beginning of a line.
func (s running) prepare(t *testing.T, line string) *http.Request {
	t.Helper()
	method, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
	rest = strings.TrimSpace(rest)
	switch method {
	case "FORK":
		r := s.request(t, "PUT", s.url+"chat/fork-"+fmt.Sprint(time.Now().UnixNano()), "")
		r.Header.Set("Stream-Forked-From", rest)
		return r
	case "SUB":
		id, about, _ := strings.Cut(rest, " ")
		return s.request(t, "PUT", s.url+"__ds/subscriptions/"+id, `{"type":"pull-wake","wake_stream":"chat/wakes",`+strings.TrimSpace(about)+`}`)
	case "ADMIN":
		return s.request(t, "GET", "http://"+s.config.AdminListen+rest, "")
	}
	return s.request(t, method, s.url+rest, `{"wake_id":"w","generation":1}`)
}

func (s running) request(t *testing.T, method, url, body string) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "text/plain")
	return r
}

func exchange(t *testing.T, r *http.Request, credential string, inQuery bool) (status int, body string) {
	t.Helper()
	if inQuery && credential != "" {
		query := r.URL.Query()
		query.Set("token", credential)
		r.URL.RawQuery = query.Encode()
	} else if credential != "" {
		r.Header.Set("Authorization", "Bearer "+credential)
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, string(text)
}
