package policy

import "testing"

func TestWhoMayPin(t *testing.T) {
	rules, err := Parse([]byte(`
public = [{streams = "status", pin = false}, {streams = "news"}, {streams = "template", pin = true}]
allow = [
  {subject = "owner", may = ["read", "append"], streams = "**"},
  {subject = "*", may = ["read", "append"], streams = "chat/**", pin = false},
  {subject = "*", may = "read", streams = ["shared", "logs"]},
  {subject = "*", may = "read", streams = "prompt", pin = true},
  {subject = "*", may = "delete", streams = ["logs", "status"]},
  {subject = "*", may = "append", bucket = "public-bucket", streams = "own"},
  {subject = "*", may = "create", streams = "**"},
]`))
	if err != nil {
		t.Fatal(err)
	}
	owner, ann := &Principal{Subject: "owner"}, &Principal{Subject: "ann"}
	signed := func(may ...string) *Principal {
		return &Principal{Scope: &SignedScope{Stream: "chat/", Prefix: true, May: append(may, "read", "create")}}
	}
	for _, c := range []struct {
		who  *Principal
		name string
		want bool
	}{
		{owner, "v1/status", true}, {owner, "v1/chat/1", true},
		{ann, "v1/shared", false}, {ann, "v1/news", false}, {ann, "public-bucket/a", false},
		{ann, "v1/logs", true}, {ann, "public-bucket/own", true}, {ann, "v1/prompt", true}, {ann, "v1/template", true},
		{ann, "v1/status", false}, {ann, "v1/chat/1", false},
		{signed(), "v1/chat/1", false}, {signed("append"), "v1/chat/1", true}, {signed("delete"), "v1/chat/1", true},
		{signed("append"), "v1/status", false}, {signed("append"), "v1/news", false}, {signed(), "v1/template", true},
	} {
		if got := rules.Grants(c.who).MayPin(c.name, rules.Grants(nil)); got != c.want {
			t.Errorf("%+v may pin %s: %v", c.who, c.name, got)
		}
	}
	if _, err := Parse([]byte(`allow = [{subject = "*", may = "create", streams = "**", pin = false}]`)); err == nil {
		t.Error("pin without read is ignored")
	}
}

func TestPinningNeedsBothVersionsOfAChangingFile(t *testing.T) {
	const (
		reads      = "[[allow]]\nsubject = '*'\nmay = 'read'\nstreams = '**'\n"
		appends    = "[[allow]]\nsubject = '*'\nmay = 'append'\nstreams = '**'\n"
		pinning    = reads + "pin = true\n"
		restricted = appends + reads + "pin = false\n"
		public     = appends + "[[public]]\nstreams = '**'\npin = false\n"
	)
	for _, c := range []struct {
		a, b string // without a rule, the stream is readable if its bucket has public_read
		want bool
	}{
		{reads + restricted, reads + restricted, true}, {reads + appends, appends, true}, {pinning, pinning, true},
		{reads + appends, restricted, false}, {restricted, appends, false}, {public, appends, false},
		{pinning, reads, false}, {reads + appends, reads, false},
	} {
		a, errA := Parse([]byte(c.a))
		b, errB := Parse([]byte(c.b))
		if errA != nil || errB != nil {
			t.Fatal(errA, errB)
		}
		for _, both := range []*Rules{a.Intersect(b), b.Intersect(a)} {
			if got := both.Grants(&Principal{Subject: "ann"}).MayPin("v1/a", both.Grants(nil)); got != c.want {
				t.Errorf("%q and %q: may pin: %v", c.a, c.b, got)
			}
		}
	}
}
