package lifecycle

import (
	"cmp"
	"strings"
	"testing"

	"ursula/integration/lib/wire"
)

// audited is a stream whose digest a client compares with the bytes that it reads, as
// docs/use/audit.md says.
type audited struct {
	name   string
	json   bool
	kept   string // what the client has read of the beginning, which the server has deleted since
	from   string // the offset after that
	digest digest
}

// digest is what HEAD says of a stream's bytes.
type digest struct{ sum, start string }

// writeAudited writes a plain stream, a fork, one whose beginning is deleted, and one in a bucket.
func writeAudited(t *testing.T, client *wire.Client) []*audited {
	t.Helper()
	create := func(stream, body string, fields ...wire.Field) string {
		reply, err := client.Create(t.Context(), stream, []byte(body), fields...)
		if err != nil || !reply.OK() {
			t.Fatalf("%s: %v, %v", stream, reply, err)
		}
		return reply.Next()
	}
	inJSON := wire.Type("application/json")
	// With its line feed, this is a whole SHA-256 block, so the trim does not restart the digest.
	deleted := `"` + strings.Repeat("d", 61) + `"`
	all := []*audited{{name: "plain"}, {name: "fork"}, {name: "cut", json: true, kept: deleted + "\n"}, {name: "/audits/one", json: true}}
	plain, fork, cut, bucketed := all[0], all[1], all[2], all[3]

	begun := create(plain.name, "common ")
	plain.append(t, client, "and its own")
	create(fork.name, "and other words", wire.ForkOf(plain.name, begun, 0)...)
	cut.from = create(cut.name, "["+deleted+"]", inJSON)
	cut.append(t, client, "kept")
	create("__ds/snapshot/cut?offset="+cut.from, "what was deleted")
	create("__ds/retention/cut?offset="+cut.from, "")
	create("/audits", "")
	create(bucketed.name, `[1, {"n": 2}]`, inJSON)

	for _, a := range all {
		a.digest = a.audit(t, client)
	}
	if start := fork.digest.start; start != begun {
		t.Errorf("the digest of the fork begins at %s, and its own bytes at %s", start, begun)
	}
	return all
}

func (a *audited) append(t *testing.T, client *wire.Client, word string) {
	t.Helper()
	var fields []wire.Field
	if a.json {
		word, fields = `"`+word+`"`, []wire.Field{wire.Type("application/json")}
	}
	reply, err := client.Append(t.Context(), a.name, []byte(word), fields...)
	want(t, reply, err, 204)
}

// audit returns the digest that the server names, which must be that of the stream's bytes.
func (a *audited) audit(t *testing.T, client *wire.Client) digest {
	t.Helper()
	head, err := client.Head(t.Context(), a.name)
	want(t, head, err, 200)
	named := digest{head.Header.Get("Stream-Digest"), head.Header.Get("Stream-Digest-Start")}
	rest, err := client.ReadLines(t.Context(), a.name, cmp.Or(a.from, named.start))
	want(t, rest, err, 200)
	if own := wire.Digest(append([]byte(a.kept), rest.Body...)); named.sum != own || len(rest.Body) == 0 {
		t.Errorf("%s: the digest from %q on is %s, that of the %d bytes read is %s", a.name, named.start, named.sum, len(rest.Body), own)
	}
	return named
}
