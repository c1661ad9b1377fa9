package membership_test

import (
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"ursula/control/membership"
	"ursula/core/base/feature"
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
			initialMembers = append(initialMembers, membership.InitialMember{ID: id, Address: "host-" + id + ":1", Disk: "disk-" + id, Traits: current()})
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
	case "raise":
		asked, err := strconv.ParseUint(strings.TrimPrefix(f[1], "v"), 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return r.Raise(feature.Oldest+1, asked)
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

// traits reads "s3://a 3 10": a store, --replicas, and optionally the supported feature version.
func traits(t *testing.T, f []string) membership.Traits {
	number := func(text string) int {
		n, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	traits := current()
	if len(f) > 1 {
		traits.Store, traits.Replicas = f[0], number(f[1])
	}
	if len(f) > 2 {
		traits.FeatureVersion = uint64(number(f[2]))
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
	if r.FeatureVersion() != feature.Oldest {
		out += fmt.Sprintf(" feature version %d", r.FeatureVersion())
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
