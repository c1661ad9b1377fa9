package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// callers renders an entry's callers as the format pages do.
func (e Entry) callers() string {
	var names []string
	for bit, name := range []string{"nodes", "edges", "newcomers"} {
		if e.Callers&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// documented returns the first group of each match in a section of a format page.
func documented(t *testing.T, page, heading, row string) (rows []string) {
	t.Helper()
	text, err := os.ReadFile("../../../docs/internals/formats/" + page)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range regexp.MustCompile(row).FindAllStringSubmatch(section, -1) {
		rows = append(rows, strings.TrimSpace(match[1]))
	}
	return rows
}

func TestFormatPagesMatchTheRegistry(t *testing.T) {
	var registered []string
	for m, e := range methods() {
		registered = append(registered, fmt.Sprintf("%d | %s | %s", m, e.callers(), e.Name))
	}
	for s, e := range services() {
		registered = append(registered, fmt.Sprintf("`%s` | %s", s, e.callers()))
	}
	rows := slices.Concat(
		documented(t, "forward.md", "Methods", `(?m)^\| (\d+ \|[^|]+\|[^|:]+)`),
		documented(t, "transport.md", "Bulk", "(?m)^\\| (`[^|]+\\|[^|]+)"))
	for _, row := range rows {
		if i := slices.Index(registered, row); i >= 0 {
			registered = slices.Delete(registered, i, i+1)
		} else {
			t.Errorf("documented but not registered: %s", row)
		}
	}
	for _, row := range registered {
		t.Errorf("registered but not documented: %s", row)
	}
}

// List returns metadata entries, among them the admin secret.
func TestEdgesCannotListMetadataOrJoin(t *testing.T) {
	if allowed := Methods(Edges); slices.Contains(allowed, List) || slices.Contains(allowed, Join) || !slices.Contains(allowed, Propose) {
		t.Errorf("edges may call %v", allowed)
	}
	if allowed := Services(Edges); slices.Contains(allowed, ServiceObjects) || !slices.Contains(allowed, ServiceReads) {
		t.Errorf("edges may open %v", allowed)
	}
}

func TestUnanswered(t *testing.T) {
	for number, want := range map[uint32]string{uint32(Report): "node is starting", 77: "no method 77", 256 + uint32(Report): "no method 259"} {
		if got := Unanswered(number).Error(); got != want {
			t.Errorf("method %d: %q, want %q", number, got, want)
		}
	}
}

// loopback answers its own calls, and keeps the last request and answer.
type loopback struct {
	Caller
	handler         Handler
	request, answer []byte
}

func (l *loopback) Handle(_ Method, h Handler) { l.handler = h }

func (l *loopback) Call(ctx context.Context, _ string, _ Method, payload ...[]byte) (_ []byte, err error) {
	l.request = bytes.Join(payload, nil)
	l.answer, err = l.handler(ctx, "caller", l.request)
	return l.answer, err
}

func TestJSON(t *testing.T) {
	const length = JSON[[]string, int](Count)
	errEmpty := errors.New("empty")
	var l loopback
	length.Handle(&l, func(_ context.Context, _ string, words []string) (int, error) {
		if len(words) == 0 {
			return 0, errEmpty
		}
		return len(words), nil
	})
	if n, err := length.Ask(t.Context(), &l, "1", []string{"a", "b"}); n != 2 || err != nil || string(l.request) != `["a","b"]` {
		t.Errorf("sent %s, got %d, %v", l.request, n, err)
	}
	if _, err := length.Ask(t.Context(), &l, "1", nil); !errors.Is(err, errEmpty) {
		t.Errorf("the handler's error: %v", err)
	}
	if _, err := l.Call(t.Context(), "1", Count, []byte("{")); err == nil || errors.Is(err, errEmpty) {
		t.Errorf("a malformed request: %v", err)
	}

	const ping = JSON[None, None](Backups)
	ping.Handle(&l, func(context.Context, string, None) (None, error) { return None{}, nil })
	if _, err := ping.Ask(t.Context(), &l, "1", None{}); err != nil || len(l.request)+len(l.answer) != 0 {
		t.Errorf("None is sent as %q and %q: %v", l.request, l.answer, err)
	}
}
