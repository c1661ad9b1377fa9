package buckets_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/node/buckets"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// member is the only member that an edge reaches. It never reports a change of the settings.
type member struct {
	buckets.Service
	cutOff, private atomic.Bool
	reads           atomic.Int64
	delay           atomic.Int64 // latency of Refresh
}

func (m *member) Next(ctx context.Context, version uint64) ([]byte, uint64, error) {
	<-ctx.Done()
	return nil, version, ctx.Err()
}

func (m *member) Get(_ context.Context, name string) (namespace.Bucket, error) {
	if m.reads.Add(1); m.cutOff.Load() {
		return namespace.Bucket{}, store.ErrUnavailable
	}
	return namespace.Bucket{Name: name, Settings: namespace.Settings{PublicRead: namespace.Switch(!m.private.Load())}}, nil
}

func (m *member) Refresh(ctx context.Context, _ stream.MetadataStamp) (namespace.Changes, error) {
	b, err := m.Get(ctx, "docs")
	_ = backoff.Sleep(ctx, time.Duration(m.delay.Load()))
	return namespace.Changes{Buckets: []namespace.Bucket{b}}, err
}

// startEdge returns the policy of an edge that has trusted the public bucket of m for a minute.
func startEdge(t *testing.T, m *member) *buckets.Policy {
	t.Helper()
	p := buckets.NewPolicy(buckets.PolicyOptions{Service: func() buckets.Service { return m }, Changes: m})
	go p.Follow(t.Context())
	go p.Confirm(t.Context())
	synctest.Wait()
	expectPublic(t, p, "with a quorum", true)
	return p
}

// expectPublic checks for a minute whether strangers may read the bucket of a member.
func expectPublic(t *testing.T, p *buckets.Policy, when string, want bool) {
	t.Helper()
	for range 600 {
		if got := p.IsPublic("docs") && !p.MayBeStale(); got != want {
			t.Fatalf("%s: public is %v", when, got)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func TestAnEdgeDoubtsSettingsWhileItsMemberHasNoQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(member)
		p := startEdge(t, m)

		m.cutOff.Store(true)
		m.private.Store(true)
		time.Sleep(10*time.Second + time.Millisecond)
		expectPublic(t, p, "without a quorum", false)

		m.cutOff.Store(false)
		expectPublic(t, p, "with a quorum again", false)
		before := m.reads.Load()
		if time.Sleep(time.Minute); m.reads.Load() != before {
			t.Error("the edge goes on asking, although no bucket is public")
		}
	})
}

// A member without a replica of group 0 reads settings for an edge, but cannot report changes. The
// edge may reach no other.
func TestAnEdgeThatHearsOfNoChangesStopsTrustingPublicRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(member)
		p := startEdge(t, m)
		m.private.Store(true)
		time.Sleep(10*time.Second + time.Millisecond)
		expectPublic(t, p, "after the change", false)
	})
}

func TestLateSettingsAreAsOldAsTheirRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(member)
		p := startEdge(t, m)
		m.delay.Store(int64(time.Minute))
		time.Sleep(15 * time.Second) // an answer is on its way
		m.private.Store(true)
		time.Sleep(10*time.Second + time.Millisecond)
		expectPublic(t, p, "after the change", false)
	})
}

// Otherwise a node that has just started would conclude that no bucket has the setting yjs, and
// close a document when an editor leaves.
func TestSettingsAreNotCachedBeforeTheyAreRead(t *testing.T) {
	if _, cached := buckets.NewPolicy(buckets.PolicyOptions{}).Cached("docs"); cached {
		t.Error("the settings count as cached")
	}
}
