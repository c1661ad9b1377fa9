package guard_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/guard"
	"ursula/core/httpapi/access/policy"
)

// fixture is a guard whose credentials are names of subjects.
type fixture struct {
	*guard.Guard
	t       *testing.T
	now     time.Time
	rules   string
	until   map[string]time.Time
	checked int // credentials that the authenticator saw
	log     bytes.Buffer
}

func newFixture(t *testing.T, rules string) *fixture {
	t.Helper()
	f := &fixture{t: t, now: time.Unix(1_800_000_000, 0), rules: rules, until: map[string]time.Time{}}
	f.Guard = guard.New(guard.Options{
		Authenticators: []guard.Authenticator{f.foreign, f.authenticate},
		Rules:          f.parse,
		AdminSecret:    func() string { return "admin-secret" },
		IsPublic:       func(bucket string) bool { return bucket == "open" },
		Now:            func() time.Time { return f.now },
		Log:            slog.New(slog.NewTextHandler(&f.log, nil)),
	})
	return f
}

func (f *fixture) parse() *policy.Rules {
	rules, err := policy.Parse([]byte(f.rules))
	if err != nil {
		f.t.Fatal(err)
	}
	return rules
}

func (*fixture) foreign(string, time.Time) (*policy.Principal, error) { return nil, nil }

func (f *fixture) authenticate(credential string, _ time.Time) (*policy.Principal, error) {
	f.checked++
	switch credential {
	case "forged":
		return nil, errors.New(`it is "forged"`)
	case "busy":
		return nil, &access.Throttled{After: time.Minute}
	case "unknown":
		return nil, nil
	}
	return &policy.Principal{Subject: credential, Until: f.until[credential]}, nil
}

// ask asks whether a subject may read a stream.
func (f *fixture) ask(credential, name string) (access.Grant, error) {
	f.t.Helper()
	return f.question(http.MethodGet, credential, access.Read, name)
}

func (f *fixture) question(method, credential string, op access.Operation, name string) (access.Grant, error) {
	f.t.Helper()
	return f.Allow(f.request(method, credential), op, name)
}

func (*fixture) request(method, credential string) *http.Request {
	r := httptest.NewRequest(method, "/", nil)
	if credential != "" {
		r.Header.Set("Authorization", "Bearer "+credential)
	}
	return r
}

const annReads = `
[[public]]
streams = ["news"]
[[allow]]
subject = "ann"
may = ["read"]
streams = ["a"]
`

func TestACredentialIsCheckedOnce(t *testing.T) {
	f := newFixture(t, annReads)
	f.until["ann"] = f.now.Add(time.Minute)
	for range 3 {
		if g, err := f.ask("ann", "v1/a"); err != nil || !g.Private || !g.Until.Equal(f.until["ann"]) || g.Done != nil {
			t.Errorf("%+v, %v", g, err)
		}
	}
	if f.checked != 1 {
		t.Errorf("it was checked %d times", f.checked)
	}
	f.now = f.until["ann"]
	if _, err := f.ask("ann", "v1/a"); !errors.Is(err, access.ErrUnauthenticated) {
		t.Errorf("after its end: %v", err)
	}
}

func TestStreamsOfAPublicBucketAreRead(t *testing.T) {
	f := newFixture(t, annReads)
	if g, err := f.ask("", "open/a"); err != nil || g.Private {
		t.Errorf("%+v, %v", g, err)
	}
	for _, op := range []access.Operation{access.Append, access.Create, access.Delete, access.Manage, access.ReadAll} {
		if _, err := f.question(http.MethodPost, "", op, "open/a"); !errors.Is(err, access.ErrUnauthenticated) {
			t.Errorf("%s: %v", op, err)
		}
	}
}

func TestWritesToReadableStreamsAreDenied(t *testing.T) {
	f := newFixture(t, annReads+`
[[allow]]
subject = "ann"
may = ["read"]
bucket = "*"
streams = ["mine/a"]
[[public]]
bucket = "docs"
streams = ["ours/a"]
`)
	for name, want := range map[string]error{
		"v1/a": access.ErrDenied, "v1/news": access.ErrDenied, "open/a": access.ErrDenied, "docs/ours/a": access.ErrDenied,
		"v1/b": access.ErrHidden, "docs/ours/b": access.ErrHidden,
	} {
		for _, op := range []access.Operation{access.Append, access.Delete} {
			if _, err := f.question(http.MethodPost, "ann", op, name); !errors.Is(err, want) {
				t.Errorf("%s %s: %v, want %v", op, name, err, want)
			}
		}
	}
	for key, want := range map[string]error{
		"open/key": access.ErrDenied, "docs/mine": access.ErrDenied, "docs/ours": access.ErrDenied, "docs/min": access.ErrHidden,
	} {
		if _, err := f.question(http.MethodPost, "ann", access.Append, key+"/$transaction"); !errors.Is(err, want) {
			t.Errorf("transaction on %s: %v, want %v", key, err, want)
		}
	}
}

func TestPublicStreamsNeedNoCredential(t *testing.T) {
	f := newFixture(t, annReads)
	for _, credential := range []string{"", "forged", "ann"} {
		if g, err := f.ask(credential, "v1/news"); err != nil || g.Private || !g.Until.IsZero() {
			t.Errorf("as %q: %+v, %v", credential, g, err)
		}
	}
}

func TestChangedRulesCountAtOnce(t *testing.T) {
	f := newFixture(t, annReads)
	if _, err := f.ask("ann", "v1/a"); err != nil {
		t.Fatal(err)
	}
	f.rules = strings.Replace(annReads, `"a"`, `"b"`, 1)
	f.Reset()
	if _, err := f.ask("ann", "v1/a"); !errors.Is(err, access.ErrHidden) {
		t.Error(err)
	}
}

func TestRefusals(t *testing.T) {
	f := newFixture(t, annReads)
	for credential, want := range map[string]struct {
		err       error
		challenge string
	}{
		"":                          {access.ErrUnauthenticated, `Bearer realm="ursula"`},
		"forged":                    {access.ErrUnauthenticated, `Bearer realm="ursula", error="invalid_token", error_description="it is 'forged'"`},
		"unknown":                   {access.ErrUnauthenticated, `Bearer realm="ursula", error="invalid_token", error_description="the token is not known"`},
		"busy":                      {access.ErrThrottled, ""},
		"bob":                       {access.ErrHidden, ""},
		strings.Repeat("x", 20_000): {access.ErrUnauthenticated, `Bearer realm="ursula", error="invalid_token", error_description="the token is too long: it has 20000 bytes, and the limit is 16384"`},
	} {
		_, err := f.ask(credential, "v1/a")
		if !errors.Is(err, want.err) {
			t.Errorf("%.20s: %v", credential, err)
		}
		if refused, ok := errors.AsType[*access.Unauthenticated](err); ok && refused.Challenge != want.challenge {
			t.Errorf("%.20s: challenge %s", credential, refused.Challenge)
		}
	}
	if f.Refused() != 6 {
		t.Errorf("%d refusals were counted", f.Refused())
	}
	if log := f.log.String(); !strings.Contains(log, `subject=bob operation=read name=v1/a reason=hidden`) || strings.Contains(log, "xxx") {
		t.Errorf("the log is\n%s", log)
	}
}

func TestTheLogOfRefusalsIsBounded(t *testing.T) {
	f := newFixture(t, annReads)
	for range 10_000 {
		_, _ = f.ask("", "v1/a")
	}
	if lines := strings.Count(f.log.String(), "\n"); lines < 1 || lines > 1000 {
		t.Errorf("10000 refusals are %d lines", lines)
	}
}

func TestTheAdminPort(t *testing.T) {
	const operators = annReads + "[[allow]]\nsubject = 'root'\nmay = ['administer']\n"
	for _, c := range []struct {
		rules, credential string
		want              error
	}{
		{annReads, "", nil}, // no rule is about it
		{operators, "", access.ErrUnauthenticated},
		{operators, "ann", access.ErrDenied},
		{operators, "root", nil},
		{operators, "admin-secret", nil},
	} {
		f := newFixture(t, c.rules)
		if _, err := f.question("GET", c.credential, access.Administer, "/metrics"); !errors.Is(err, c.want) {
			t.Errorf("%q: %v, want %v", c.credential, err, c.want)
		}
	}
}

func TestLimits(t *testing.T) {
	f := newFixture(t, `
[[allow]]
subject = "*"
may = ["read", "create", "append"]
streams = ["**"]
[[limit]]
subject = "*"
requests-per-second = 10
burst = 2
[[limit]]
subject = "bob"
concurrent = 1
[[limit]]
subject = "carl"
bucket = "v2"
concurrent = 1
`)
	for range 2 {
		if _, err := f.ask("ann", "v1/a"); err != nil {
			t.Error(err)
		}
	}
	_, err := f.ask("ann", "v1/a")
	if refused, ok := errors.AsType[*access.Throttled](err); !ok || refused.After != 100*time.Millisecond {
		t.Errorf("beyond the burst: %v", err)
	} else if !strings.Contains(err.Error(), "requests-per-second allows 10") {
		t.Errorf("the refusal does not name its key: %v", err)
	}
	f.now = f.now.Add(100 * time.Millisecond)
	if _, err := f.ask("ann", "v1/a"); err != nil {
		t.Errorf("a tenth of a second later: %v", err)
	}
	first, err := f.question("PUT", "bob", access.Create, "v1/a")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.question("PUT", "bob", access.Read, "v1/source"); err != nil {
		t.Errorf("the source of a fork counts as another request: %v", err)
	}
	if _, err := f.ask("bob", "v1/a"); !errors.Is(err, access.ErrThrottled) {
		t.Errorf("a second request at the same time: %v", err)
	} else if !strings.Contains(err.Error(), "concurrent allows 1 ") {
		t.Errorf("the refusal does not name its key: %v", err)
	}
	if _, err := f.question("PUT", "bob", access.Append, "v1/a"); !errors.Is(err, access.ErrThrottled) {
		t.Errorf("a snapshot at the same time: %v", err)
	}
	subscribes := httptest.NewRequest("PUT", "/v1/stream/__ds/subscriptions/s", nil)
	subscribes.Header.Set("Authorization", "Bearer bob")
	if _, err := f.Allow(access.Subsequent(subscribes), access.Append, "v1/wakes"); err != nil {
		t.Errorf("the wake stream of a subscription counts as another request: %v", err)
	}
	transacts := httptest.NewRequest("POST", "/docs/run/$transaction", nil)
	transacts.Header.Set("Authorization", "Bearer bob")
	if _, err := f.Allow(transacts, access.Append, "v1/a"); err != nil {
		t.Errorf("an operation of a transaction counts as another request: %v", err)
	}
	if _, err := f.Allow(transacts, access.Append, "v1/a/$transaction"); !errors.Is(err, access.ErrThrottled) {
		t.Errorf("a transaction at the same time: %v", err)
	}
	first.End()
	f.now = f.now.Add(time.Second)
	if _, err := f.ask("bob", "v1/a"); err != nil {
		t.Errorf("after the first has ended: %v", err)
	}
	for range 2 {
		if _, err := f.ask("carl", "v1/a"); err != nil {
			t.Errorf("the limit of another bucket counts: %v", err)
		}
	}
}

func TestManyCredentialsAreForgotten(t *testing.T) {
	f := newFixture(t, annReads)
	for i := range 20_000 {
		_, _ = f.ask(fmt.Sprint("client-", i), "v1/a")
	}
	before := f.checked
	for i := range 20_000 {
		_, _ = f.ask(fmt.Sprint("client-", i), "v1/a")
	}
	if again := f.checked - before; again < 1000 || again == 20_000 {
		t.Errorf("%d of 20000 were checked again", again)
	}
}
