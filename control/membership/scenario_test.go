package membership_test

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"ursula/control/membership"
	"ursula/integration/lib/scenario"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the expected text of scenarios; read the diff before you keep it")

// TestScenarios plays testdata/scenarios/*.txt: blocks of lines "verb arguments",
// a line "----", and what they answer, up to an empty line.
func TestScenarios(t *testing.T) {
	scenario.PlayAll(t, *rewrite, func(t *testing.T) func(string) string {
		var b board
		return func(input string) string { return b.play(t, input) }
	})
}

// board is a member list that verbs change.
type board struct{ list membership.List }

func (b *board) play(t *testing.T, input string) string {
	var out strings.Builder
	for line := range strings.SplitSeq(input, "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		next, err := b.change(t, strings.Fields(line))
		switch {
		case err != nil:
			fmt.Fprintf(&out, "refused: %v\n", err)
			wantRefusal(t, err)
		case next.Version == b.list.Version:
			out.WriteString("unchanged\n")
		default:
			b.list = throughCodec(t, next)
			out.WriteString(show(next))
		}
	}
	return out.String()
}

func (b *board) change(t *testing.T, f []string) (membership.List, error) {
	now, r := time.Unix(int64(b.list.Version), 0), b.list
	switch verb := f[0]; verb {
	case "first":
		var initialMembers []membership.InitialMember
		for _, id := range f[1:] {
			initialMembers = append(initialMembers, membership.InitialMember{ID: id, Address: "host-" + id + ":1", Disk: "disk-" + id})
		}
		return membership.First("c", 8, initialMembers, now)
	case "add":
		return r.Add(peer(t, f[1]), now)
	case "remove":
		return r.Remove(f[1], now)
	case "replace":
		return r.Replace(f[1], peer(t, f[2]), now)
	case "drain":
		return r.Drain(f[1], now)
	case "undrain":
		return r.Undrain(f[1], now)
	case "join":
		return r.Join(peer(t, f[1]), f[2], traits(t, f[3:]))
	case "describe":
		return r.Describe(f[1], traits(t, f[2:]))
	case "claim": // as releases up to 0.3 describe themselves
		r.Members = slices.Clone(r.Members)
		r.Members[slices.IndexFunc(r.Members, func(m membership.Member) bool { return m.ID == f[1] })].Traits = traits(t, f[2:])
		r.Version++
		return r, nil
	case "raise":
		asked, err := strconv.ParseUint(strings.TrimPrefix(f[1], "v"), 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return r.Raise(3, asked)
	case "activate":
		return r.Activate(f[1], now)
	case "removed":
		m, _ := r.Find(f[1])
		return r.Removed(m, now)
	default:
		t.Fatalf("unknown verb %q", verb)
		return r, nil
	}
}

// traits reads "s3://a 3 splits extensions": a store, --replicas, and what the version knows.
func traits(t *testing.T, f []string) (traits membership.Traits) {
	if len(f) == 0 {
		return traits
	}
	replicas, err := strconv.Atoi(f[1])
	if err != nil {
		t.Fatal(err)
	}
	has := func(trait string) bool { return slices.Contains(f, trait) }
	traits = membership.Traits{Store: f[0], Replicas: replicas, Splits: has("splits"), Extensions: has("extensions"), Settings: has("settings")}
	if has("level2") {
		traits.FeatureVersion = 2
	}
	if has("level3") {
		traits.FeatureVersion = 3
	}
	return traits
}

// peer reads "4" as node 4 at its usual address.
func peer(t *testing.T, text string) membership.Peer {
	if !strings.Contains(text, "=") {
		text += "=host-" + text + ":1"
	}
	p, err := membership.ParsePeer(text)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func show(r membership.List) string {
	out := fmt.Sprintf("v%d", r.Version)
	for _, m := range r.Members {
		out += fmt.Sprintf(" %s:%s", m.ID, m.State)
		if m.Disk != "disk-"+m.ID {
			out += fmt.Sprintf("(disk %q)", m.Disk)
		}
		if m.Successor != nil {
			out += "(then " + m.Successor.Address + ")"
		}
	}
	if r.Spread() {
		out += fmt.Sprintf(" groups on %d", r.Replicas())
	}
	if r.Divisible() {
		out += " may split"
	}
	if r.FeatureVersion() > 0 {
		out += " extended"
	}
	if r.FeatureVersion() > 1 {
		out += fmt.Sprintf(" to level %d", r.FeatureVersion())
	}
	return out + "\n"
}

func throughCodec(t *testing.T, r membership.List) membership.List {
	data, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	decoded, err := membership.DecodeList(data)
	if err != nil {
		t.Fatal(err)
	}
	return decoded
}

func wantRefusal(t *testing.T, err error) {
	t.Helper()
	if r := new(membership.Refusal); !errors.As(err, &r) || r.Kind == nil {
		t.Errorf("%v is not a Refusal", err)
	}
}
