package clients

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"ursula/integration/lib/wire"
)

// foldClient writes the rows of a State stream in a bucket that compacts and trims it. A new reader
// of the stream, or of a fork at its tail, must get the same rows as by applying every message.
type foldClient struct {
	script
	bucket     string
	configured bool
	rows       table // expected rows after all queued requests
	seq        int
	forks      int
}

// table maps the key of each row to its fields.
type table map[string]map[string]int

type change struct {
	Type    string         `json:"type"`
	Key     string         `json:"key"`
	Value   map[string]int `json:"value"`
	Headers struct {
		Operation string `json:"operation"`
	} `json:"headers"`
}

// apply merges a change into its row. It does not modify the previous row, which clones of the
// table share.
func (t table) apply(c change) {
	row := map[string]int{}
	maps.Copy(row, t[c.Key])
	maps.Copy(row, c.Value)
	t[c.Key] = row
	if c.Headers.Operation == "delete" {
		delete(t, c.Key)
	}
}

const kindFold, kindTrimmedFold = "read of a fold", "read of a trimmed stream's fold"

func newFoldClient(p baseClient) *foldClient {
	c := &foldClient{baseClient: p, bucket: fmt.Sprintf("/curated-%d", p.id), rows: table{}}
	c.plan, c.finish = c.choose, func() { c.read("/state") }
	c.then(http.MethodPut, c.bucket, nil, c.expect("", http.StatusCreated, http.StatusConflict))
	c.then(http.MethodPut, c.bucket+"/state", nil, c.expect("", http.StatusCreated, http.StatusOK), asJSON())
	c.append()
	return c
}

// configure tries once to change the bucket's settings. It bypasses the availability check, because
// a healthy cluster rejects them while a member lacks their feature version.
func (c *foldClient) configure(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	patch := fmt.Appendf(nil, `{"compact_state":true,"keep_bytes":500,"message_offsets":%t}`, c.random.IntN(2) == 0)
	reply, err := c.world.nodes[c.anyNode()-1].Do(ctx, http.MethodPatch, c.bucket, patch, wire.Type("application/merge-patch+json"))
	c.configured = err == nil && reply.OK()
}

func (c *foldClient) choose(ctx context.Context) {
	if !c.configured {
		c.configure(ctx)
	}
	switch choice := c.random.IntN(10); {
	case choice < 4:
		c.append()
	case choice == 4 && c.forks < maxForks:
		c.forks++
		fork := fmt.Sprint("/fork-", c.forks)
		c.then(http.MethodPut, c.bucket+fork, nil, c.expect("", http.StatusCreated, http.StatusOK), asJSON(),
			wire.Field{Name: "Stream-Forked-From", Value: c.bucket + "/state"})
		c.read(fork)
	default:
		c.read("/state")
	}
}

func (c *foldClient) append() {
	changes := make([]change, 1+c.random.IntN(60))
	for i := range changes {
		changes[i] = change{Type: c.bucket, Key: fmt.Sprint(c.random.IntN(20)), Value: map[string]int{fmt.Sprint(c.random.IntN(3)): c.seq}}
		changes[i].Headers.Operation = []string{"insert", "update", "update", "upsert", "delete"}[c.random.IntN(5)]
		c.rows.apply(changes[i])
	}
	c.then(http.MethodPost, c.bucket+"/state", encode(changes), func(reply wire.Reply) error {
		if !reply.OK() {
			return errAnswer
		}
		return nil
	}, append(wire.Producer("curator", 0, c.seq), asJSON())...)
	c.seq++
}

func (c *foldClient) read(stream string) {
	want := maps.Clone(c.rows)
	c.thenRead(c.bucket+stream, "-1", func(reply wire.Reply) error {
		var changes []change
		if err := decode(reply, &changes); err != nil {
			return err
		}
		got := table{}
		for _, change := range changes {
			got.apply(change)
			if change.Type != c.bucket {
				return fmt.Errorf("%w: a row has the type %q", errAnswer, change.Type)
			}
		}
		if !maps.EqualFunc(got, want, maps.Equal) {
			return fmt.Errorf("%w: the rows are %v, want %v", errAnswer, got, want)
		}
		if reply.Header.Get("Stream-Compacted-Offset") != "" {
			c.world.notes.count(kindFold)
		}
		if !strings.HasPrefix(reply.Header.Get("Stream-Retained-Offset"), "0000000000000000_") {
			c.world.notes.count(kindTrimmedFold)
		}
		return nil
	})
}
