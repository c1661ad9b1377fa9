package claims_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/core/httpapi/access/claims"
)

func parse(t *testing.T, payload string) claims.Set {
	t.Helper()
	s, err := claims.Parse([]byte(payload))
	if err != nil {
		t.Fatalf("%s: %v", payload, err)
	}
	return s
}

func TestNumbersKeepTheirDigits(t *testing.T) {
	for number, want := range map[string]string{
		"9007199254740993":                        "9007199254740993",
		"-9007199254740993":                       "-9007199254740993",
		"340282366920938463463374607431768211455": "340282366920938463463374607431768211455",
		"9007199254740993.0":                      "9007199254740993",
		"9.007199254740993E+15":                   "9007199254740993",
		"0.10000000000000000001":                  "0.10000000000000000001",
		"1.50":                                    "1.5",
		"25e-3":                                   "0.025",
		"1e999999999":                             "1e999999999",
	} {
		s := parse(t, `{"a":`+number+`,"b":{"c":[`+number+`]}}`)
		for _, name := range []string{"a", "b.c"} {
			if got, _ := s.Text(name); got != want {
				t.Errorf("%s in %s: %q, want %q", number, name, got, want)
			}
		}
	}
}

func TestNames(t *testing.T) {
	s := parse(t, `{
		"https://example.com/tenant": "acme", "https://example.com/app": {"plan": "paid"},
		"resource_access": {"my": {"other": 1}, "my.app": {"roles": ["r", "w", {}, null]}},
		"a.b": "flat", "a": {"b": "nested", "c": {"d": "short"}}, "a.c": {"d": "long", "e": true}
	}`)
	for name, want := range map[string][]string{
		"https://example.com/tenant":   {"acme"},
		"https://example.com/app.plan": {"paid"},
		"resource_access.my.app.roles": {"r", "w"},
		"a.b":                          {"flat"},
		"a.c.d":                        {"short"},
		"a.c.e":                        {"true"},
		"a":                            nil,
		"a.b.c":                        nil,
		"":                             nil,
	} {
		if got := s.Texts(name); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", name, got, want)
		}
	}
}

func TestOnlyScopesAreSplit(t *testing.T) {
	s := parse(t, `{"scope": "openid  read write", "scp": ["a b", "c"], "name": "not admin"}`)
	for condition, want := range map[string]bool{
		"scope=write": true, "scope=write read": true, "scope=openid  read write": true, "scp=b": true, "scp=a c": true, "name=not admin": true,
		"scope=writ": false, "scope=write delete": false, "scope=": false, "scope= ": false, "name=admin": false, "absent=": false,
	} {
		name, value, _ := strings.Cut(condition, "=")
		if got := s.Has(name, value); got != want {
			t.Errorf("%s: %v, want %v", condition, got, want)
		}
	}
}

func TestInvalidPayloads(t *testing.T) {
	for _, payload := range []string{``, `null`, `[]`, `{"sub":`, `{"sub":"a","sub":"b"}`, `{"a":{"b":1,"b":2}}`} {
		if s, err := claims.Parse([]byte(payload)); err == nil {
			t.Errorf("%s is %v", payload, s)
		}
	}
}

func TestPeriod(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	for payload, want := range map[string]string{
		`{"exp":1799999991}`:                     "valid until 2027-01-15T08:00:01Z",
		`{"exp":1800000060.75,"nbf":1800000010}`: "valid until 2027-01-15T08:01:10Z",
		`{"exp":253402300000,"nbf":null}`:        "valid until 9999-12-31T23:46:50Z",
		`{"exp":1799999990}`:                     "has expired: exp is 2027-01-15T07:59:50Z, and the server's time is 2027-01-15T08:00:00Z",
		`{"exp":0}`:                              "has expired: exp is 1970",
		`{"exp":1800000060,"nbf":1800000011}`:    "is not valid yet: nbf is 2027-01-15T08:00:11Z",
		`{"exp":1800000060,"iat":1800000011}`:    "is not valid yet: iat is",
		`{"exp":1800000060000}`:                  "exp 1800000060000, which looks like milliseconds",
		`{"exp":1e300}`:                          "looks like milliseconds",
		`{"exp":1800000060,"nbf":1799999000000}`: "nbf 1799999000000, which looks like milliseconds",
		`{"exp":1800000060,"iat":1799999000000}`: "iat 1799999000000, which looks like milliseconds",
		`{"exp":"1800000060"}`:                   "exp that is not a number",
		`{"exp":-1e300}`:                         "exp that is not a number",
		`{}`:                                     "lacks the claim exp",
	} {
		until, err := parse(t, payload).Until(now, 10*time.Second, "nbf", "iat")
		got := "valid until " + until.UTC().Format(time.RFC3339)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", payload, got, want)
		}
	}
}

func TestQuoteIsShortAndPrintable(t *testing.T) {
	if got, want := claims.Quote("a\r\n\x1bé", "b", "c", "d", "e"), `"a\r\n\x1b\u00e9", "b", "c", "d", ...`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got := claims.Quote(strings.Repeat("x", 5000)); len(got) > 210 {
		t.Errorf("%d bytes", len(got))
	}
}
