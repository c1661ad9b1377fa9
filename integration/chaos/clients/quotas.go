package clients

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// quotaClient fills a bucket up to its quotas, compares the bucket's usage with its own count, and
// purges it. Then it starts over.
type quotaClient struct {
	script
	buckets int // names used so far
	bucket  string
	usage   usage
	content []byte // content of the client's stream 0
	// lateWrites is set if a request for this bucket had no answer. It may still take effect.
	lateWrites bool
	// reused is when the bucket took the name of a purged one, or zero. Quotas notice deletions
	// late.
	reused time.Time
	// fullSince is when each quota was reached.
	fullSince map[string]time.Time
}

// usage is the part of a bucket's description that follows from the acknowledged writes.
type usage struct {
	Streams int
	Bytes   int
	Appends int `json:"appends_total"`
	Written int `json:"bytes_written_total"`
}

const (
	maxStreams = 8
	appendSize = 100
	maxBytes   = 5 * appendSize
	// quotaLag is longer than a healthy cluster takes to enforce a quota.
	quotaLag = 5 * time.Second
)

func newQuotaClient(p baseClient) *quotaClient {
	a := &quotaClient{baseClient: p}
	a.plan, a.finish = a.choose, a.checkUsage
	a.open(true)
	return a
}

// write queues a request that changes the bucket.
func (a *quotaClient) write(method, target string, body []byte, accept check, fields ...wire.Field) {
	a.then(method, a.bucket+target, body, func(reply wire.Reply) error {
		a.lateWrites = a.lateWrites || a.repeated
		return accept(reply)
	}, fields...)
}

func (a *quotaClient) open(newName bool) {
	a.reused = time.Now()
	if newName {
		a.buckets, a.reused = a.buckets+1, time.Time{}
	}
	a.bucket, a.usage = fmt.Sprintf("/account-%d%04d", a.id, a.buckets), usage{}
	a.lateWrites, a.fullSince, a.content = false, map[string]time.Time{}, nil
	a.write(http.MethodPut, "", nil, a.expect("", http.StatusCreated, http.StatusConflict))
	a.write(http.MethodPatch, "", encode(map[string]int{"max_streams": maxStreams, "max_bytes": maxBytes}),
		a.expect("", http.StatusOK), wire.Type("application/merge-patch+json"))
}

func (a *quotaClient) choose(context.Context) {
	switch choice := a.random.IntN(20); {
	case choice == 0:
		a.purge()
	case choice < 5 || a.usage.Streams < maxStreams-2: // so that a split is likely to move one
		a.write(http.MethodPut, fmt.Sprint("/", a.usage.Streams), nil, a.charge("max_streams", &a.usage.Streams, 1, maxStreams))
	case choice < 10:
		a.append()
	default:
		a.checkUsage()
	}
}

func (a *quotaClient) append() {
	body, charge := linear.Payload(a.token(), appendSize), a.charge("max_bytes", &a.usage.Bytes, appendSize, maxBytes)
	a.write(http.MethodPost, "/0", body, func(reply wire.Reply) error {
		if reply.OK() {
			a.content = append(a.content, body...)
		}
		return charge(reply)
	}, wire.Producer("accountant", 0, a.usage.Bytes/appendSize)...)
}

// charge checks the answer to a write that adds to a limited quantity.
func (a *quotaClient) charge(quota string, used *int, amount, limit int) check {
	since, full := a.fullSince[quota]
	enforced := full && time.Since(since) > quotaLag && a.world.notes.settled()
	lagging := !a.reused.IsZero() && (time.Since(a.reused) < quotaLag || !a.world.notes.settled())
	return func(reply wire.Reply) error {
		switch {
		case reply.Status == http.StatusTooManyRequests && (full || lagging):
			a.world.notes.count(kindQuota)
			if a.repeated {
				// An earlier attempt may still be stored, so the usage is not known any more.
				a.purge()
			}
			return nil
		case !reply.OK():
			return fmt.Errorf("%w: the bucket uses %d of %s=%d", errAnswer, *used, quota, limit)
		}
		*used += amount
		if *used == limit {
			a.fullSince[quota] = time.Now()
		}
		if enforced && !a.repeated && a.world.notes.settled() {
			return fmt.Errorf("%w: the bucket reached %s %v ago", errAnswer, quota, time.Since(since))
		}
		return nil
	}
}

func (a *quotaClient) checkUsage() {
	a.then(http.MethodGet, a.bucket, nil, func(reply wire.Reply) error {
		got, want := usage{}, a.usage
		want.Appends, want.Written = want.Bytes/appendSize, want.Bytes
		if err := decode(reply, &got); err != nil || got != want {
			return fmt.Errorf("%w: the usage is %+v, want %+v", errAnswer, got, want)
		}
		a.world.notes.count(kindUsage)
		return nil
	})
	if len(a.content) > 0 && a.chance(3) {
		a.thenRead(a.bucket+"/0", "-1", func(reply wire.Reply) error {
			if !reply.OK() || !bytes.Equal(reply.Body, a.content) {
				return fmt.Errorf("%w: want the content %.50q", errAnswer, a.content)
			}
			return nil
		})
	}
}

// purge deletes the bucket with its streams. The name is used again unless a late write could reach
// it.
func (a *quotaClient) purge() {
	a.write(http.MethodDelete, "?purge=true", nil, func(reply wire.Reply) error {
		if !a.lateWrites {
			a.then(http.MethodHead, a.bucket+"/0", nil, a.expect("", http.StatusNotFound))
		}
		a.open(a.lateWrites || a.chance(2))
		return a.expect(kindPurge, http.StatusNoContent, http.StatusNotFound)(reply)
	})
}
