package clients

import (
	"context"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"ursula/integration/lib/wire"
)

// recordClient keeps a JSON stream in which record n is label n, and a snapshot at record n is
// label n of recordSnapshots. It publishes snapshots, trims the stream, forks it, and changes its
// producer's epoch. Its fields describe the stream after all queued requests.
type recordClient struct {
	script
	records    int
	snapshot   int // 0: none
	first      int // the first retained record
	epoch, seq int
	forks      int
}

const recordStream, recordSnapshots = "records", "records/snapshot"

func newRecordClient(p baseClient) *recordClient {
	r := &recordClient{baseClient: p}
	r.plan, r.finish = r.choose, func() { r.bootstrap(); r.readFrom(r.first) }
	r.then(http.MethodPut, recordStream, nil, r.expect("", http.StatusCreated, http.StatusOK), asJSON())
	r.append()
	return r
}

func (r *recordClient) choose(ctx context.Context) {
	switch r.random.IntN(10) {
	case 0:
		r.publish()
	case 1:
		r.trim()
	case 2:
		r.forkWhileTrimming(ctx)
	case 3:
		r.bootstrap()
	case 4, 5:
		r.readFrom(max(r.first-2, 0) + r.random.IntN(r.records-r.first+1))
	case 6:
		r.epoch, r.seq = r.epoch+1, 0
		r.append()
		r.appendWrongly(r.expect(kindStaleEpoch, http.StatusForbidden), wire.Producer("recorder", r.epoch-1, 0)...)
	case 7:
		r.appendWrongly(r.expect(kindUnmet, http.StatusPreconditionFailed), recordMatch(r.records-1))
	default:
		r.append()
	}
}

func recordMatch(n int) wire.Field {
	return wire.Field{Name: "Stream-Record-Match", Value: strconv.Itoa(n)}
}

func (r *recordClient) append() {
	fields := append(wire.Producer("recorder", r.epoch, r.seq), asJSON(), recordMatch(r.records))
	added := labels(recordStream, r.records, r.records+1+r.random.IntN(4))
	r.records, r.seq = r.records+len(added), r.seq+1
	want := strconv.Itoa(r.records)
	r.then(http.MethodPost, recordStream, []byte(array(added)), func(reply wire.Reply) error {
		// The server may repeat the append itself, and then reports a duplicate without numbers.
		next := reply.Header.Get("Stream-Record-Next")
		if !reply.OK() || next != want && (next != "" || reply.Status != http.StatusNoContent) {
			return fmt.Errorf("%w: the next record is %q, want %s", errAnswer, next, want)
		}
		return nil
	}, fields...)
}

// appendWrongly sends an append that must be refused. If it is stored, later reads find its record.
func (r *recordClient) appendWrongly(refused check, fields ...wire.Field) {
	r.then(http.MethodPost, recordStream, []byte("-1"), refused, append(fields, asJSON())...)
}

func (r *recordClient) publish() {
	r.snapshot = r.records
	r.then(http.MethodPut, fmt.Sprintf("__ds/snapshot/%s?record=%d", recordStream, r.snapshot), []byte(label(recordSnapshots, r.snapshot)),
		r.expect("", http.StatusNoContent), asJSON())
}

func (r *recordClient) trim() {
	if r.snapshot == 0 {
		r.publish()
	}
	r.first = r.snapshot
	r.then(http.MethodPut, fmt.Sprintf("__ds/retention/%s?record=%d", recordStream, r.first), nil, r.expect(kindTrim, http.StatusNoContent))
}

func (r *recordClient) readFrom(record int) {
	accept := r.expect("", http.StatusGone)
	if want := labels(recordStream, record, r.records); record >= r.first {
		accept = func(reply wire.Reply) error {
			if !reply.OK() || !slices.Equal(strings.Fields(string(reply.Body)), want) {
				return fmt.Errorf("%w: want the records %v", errAnswer, want)
			}
			r.world.notes.count(kindRecords)
			return nil
		}
	}
	r.then(http.MethodGet, fmt.Sprintf("%s?record=%d", recordStream, record), nil, accept)
}

func (r *recordClient) bootstrap() { r.bootstrapOf(recordStream, kindBootstrap, r.snapshot) }

// bootstrapOf expects one of the given snapshots, and all records after it.
func (r *recordClient) bootstrapOf(stream, kind string, snapshots ...int) {
	records := r.records
	r.then(http.MethodGet, "__ds/bootstrap/"+stream, nil, func(reply wire.Reply) error {
		parts := partsOf(reply)
		if len(parts) == 0 {
			return errAnswer
		}
		snapshot, _ := numberOf(recordSnapshots, parts[0]+"\n") // empty without a snapshot
		if !slices.Contains(snapshots, snapshot) || snapshot == 0 && parts[0] != "" || !slices.Equal(parts[1:], labels(recordStream, snapshot, records)) {
			return fmt.Errorf("%w: the parts are %q, want a snapshot of %v and %d records", errAnswer, parts, snapshots, records)
		}
		r.world.notes.count(kind)
		return nil
	})
}

// partsOf returns the parts of a multipart reply, or nil if it is malformed.
func partsOf(reply wire.Reply) (parts []string) {
	// NextPart fails without a boundary.
	_, params, _ := mime.ParseMediaType(reply.Header.Get("Content-Type"))
	reader := multipart.NewReader(strings.NewReader(string(reply.Body)), params["boundary"])
	for {
		part, err := reader.NextPart()
		if err == io.EOF {
			return parts
		}
		var content []byte
		if err == nil {
			content, err = io.ReadAll(part)
		}
		if err != nil {
			return nil
		}
		parts = append(parts, strings.TrimSpace(string(content)))
	}
}

// forkWhileTrimming forks the stream at its tail while it gets a newer snapshot and is trimmed. The
// fork must succeed, and its bootstrap must be complete.
func (r *recordClient) forkWhileTrimming(ctx context.Context) {
	r.forks++
	fork, before, node := fmt.Sprintf("%s-fork/%d", recordStream, r.forks), r.snapshot, r.anyNode()
	other := r.clone()
	var reply wire.Reply
	var err error
	var forking sync.WaitGroup
	forking.Go(func() {
		other.pause(ctx, think/2)
		reply, err = other.call(ctx, node, "fork "+fork, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			return node.Create(ctx, fork, nil, asJSON(), wire.ForkOf(recordStream, "", 0)[0])
		})
	})
	r.publish()
	r.trim()
	r.run(ctx)
	forking.Wait()
	switch {
	case !definite(reply, err):
	case reply.OK():
		r.bootstrapOf(fork, kindTrimmedFork, 0, before, r.snapshot)
		r.then(http.MethodDelete, fork, nil, r.expect("", http.StatusNoContent, http.StatusNotFound))
	default:
		r.world.notes.violation("fork %s at node %d during a trim: %v", fork, node, reply)
	}
}
