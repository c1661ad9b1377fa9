package buckets_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/quota"
	"ursula/core/base/rpc"

	"ursula/core/node/buckets"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// here are buckets that tell what they were asked for, and fail if err is set.
type here struct {
	asked []string
	err   error
}

func (h *here) ask(what ...any) error {
	h.asked = append(h.asked, fmt.Sprintf("%v", what))
	return h.err
}

func (h *here) Create(_ context.Context, bucket string, s namespace.Settings) error {
	return h.ask("create", bucket, s)
}

func (h *here) Configure(_ context.Context, bucket string, patch []byte) (namespace.Settings, error) {
	return namespace.Settings{MaxBytes: 5}, h.ask("configure", bucket, string(patch))
}

func (h *here) Delete(_ context.Context, bucket string) error  { return h.ask("delete", bucket) }
func (h *here) Open(_ context.Context, name stream.Name) error { return h.ask("open", name) }

func (h *here) Get(_ context.Context, bucket string) (namespace.Bucket, error) {
	return namespace.Bucket{Name: bucket, Created: 7, Settings: namespace.Settings{PublicRead: true}}, h.ask("get", bucket)
}

func (h *here) List(_ context.Context, prefix, after string, limit int) ([]namespace.Bucket, error) {
	return []namespace.Bucket{{Name: prefix + "1", Created: 7}, {Name: prefix + "2", Created: 8}}, h.ask("list", prefix, after, limit)
}

func (h *here) Refresh(_ context.Context, after stream.MetadataStamp) (namespace.Changes, error) {
	return namespace.Changes{
		Stamp:   stream.MetadataStamp{Version: 9, Time: 8},
		Partial: true,
		Buckets: []namespace.Bucket{{Name: "docs", Created: 7}},
		Deleted: []string{"gone"},
	}, h.ask("refresh", after)
}

func (h *here) Usage(_ context.Context, bucket string) (stream.BucketUsage, error) {
	return stream.BucketUsage{Streams: 1, Bytes: 2, Appends: 3, Written: 4, ByteHours: 5}, h.ask("usage", bucket)
}

func (h *here) Streams(_ context.Context, prefix string, after stream.Name, limit int) ([]stream.Info, bool, error) {
	found := []stream.Info{{Name: after + "1", ID: 9, ContentType: "text/plain", Tail: 5, Expiry: stream.Forever(), Touched: 3}}
	return found, true, h.ask("streams", prefix, after, limit)
}

func (h *here) Charges(_ context.Context, which stream.Selection, prefix string, after stream.Name, limit int) ([]stream.Info, bool, error) {
	charge := &stream.Charge{Bytes: 5, MetadataBytes: 2, Deleted: true, Expired: true, ForkCount: 2, Pinned: true, Forks: []stream.Name{"docs/b"}}
	return []stream.Info{{Name: after + "1", ID: 9, Charge: charge}}, true, h.ask("charges", which, prefix, after, limit)
}

// operations calls each method, and returns what it has returned.
func operations(ctx context.Context) map[string]func(b buckets.Service) []any {
	results := func(all ...any) []any { return all }
	return map[string]func(b buckets.Service) []any{
		"create":    func(b buckets.Service) []any { return results(b.Create(ctx, "docs", namespace.Settings{TTL: 60})) },
		"configure": func(b buckets.Service) []any { return results(b.Configure(ctx, "docs", []byte(`{"max_bytes":null}`))) },
		"get":       func(b buckets.Service) []any { return results(b.Get(ctx, "docs")) },
		"delete":    func(b buckets.Service) []any { return results(b.Delete(ctx, "docs")) },
		"list":      func(b buckets.Service) []any { return results(b.List(ctx, "do", "do0", 5)) },
		"refresh": func(b buckets.Service) []any {
			return results(b.Refresh(ctx, stream.MetadataStamp{Version: 3, Time: 2}))
		},
		"open":    func(b buckets.Service) []any { return results(b.Open(ctx, "docs/a")) },
		"usage":   func(b buckets.Service) []any { return results(b.Usage(ctx, "docs")) },
		"streams": func(b buckets.Service) []any { return results(b.Streams(ctx, "docs/a", "docs/a1", 3)) },
		"charges": func(b buckets.Service) []any {
			return results(b.Charges(ctx, stream.PinnedDeleted, "docs/a", "docs/a1", 3))
		},
	}
}

// errDown is a member's that cannot do anything.
var errDown = errors.New("no leader at 10.0.0.1")

// client asks these members, in turn.
func client(members ...*here) *buckets.Client { return clientOf("", members...) }

func clientOf(leader string, members ...*here) *buckets.Client {
	names := []string{"0", "1", "2"}[:len(members)]
	return buckets.NewClient(func() []string { return names }, func() string { return leader }, func(ctx context.Context, member string, payload []byte) ([]byte, error) {
		return buckets.Answer(ctx, members[member[0]-'0'], nil, payload)
	})
}

func TestEachOperationIsTheSameElsewhere(t *testing.T) {
	for name, call := range operations(t.Context()) {
		direct, asked := &here{}, &here{}
		want, got := call(direct), call(client(asked))
		if !reflect.DeepEqual(got, want) || !reflect.DeepEqual(asked, direct) {
			t.Errorf("%s: %+v by %q, want %+v by %q", name, got, asked.asked, want, direct.asked)
		}
		for _, refusal := range []error{
			stream.ErrNoBucket, stream.ErrBucketNotEmpty, namespace.ErrExists, namespace.ErrTooMany, namespace.ErrInUse, namespace.ErrSettings,
		} {
			results := call(client(&here{err: fmt.Errorf("because: %w", refusal)}))
			if err, _ := results[len(results)-1].(error); !errors.Is(err, refusal) {
				t.Errorf("%s: %v, want %v", name, err, refusal)
			}
		}
	}
}

// Another member is asked where that cannot make a wrong answer. The next operation goes there at
// once.
func TestAMemberThatFailsIsLeft(t *testing.T) {
	for name, call := range operations(t.Context()) {
		down, up := &here{err: errDown}, &here{}
		c := client(down, up)
		results := call(c)
		err, _ := results[len(results)-1].(error)
		if once := name == "create" || name == "configure" || name == "delete"; (err != nil) != once || len(up.asked) == 0 != once {
			t.Errorf("%s: %v, and the second member was asked for %q", name, err, up.asked)
		}
		if err != nil && (!errors.Is(err, store.ErrUnavailable) || strings.Contains(err.Error(), "10.0.0.1")) {
			t.Errorf("%s: clients are told %v", name, err)
		}
		if call(c); len(down.asked) != 1 {
			t.Errorf("%s: the first member is asked again", name)
		}
		results = call(client(&here{err: rpc.ErrUnreachable}, up))
		if err := results[len(results)-1]; err != nil {
			t.Errorf("%s: %v although another member can be reached", name, err)
		}
	}
	if err := client().Open(t.Context(), "docs/a"); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("without members: %v", err)
	}
}

func TestTheLeaderIsAskedFirst(t *testing.T) {
	for name, call := range operations(t.Context()) {
		first, leader := &here{}, &here{}
		if call(clientOf("1", first, leader)); len(first.asked) > 0 || len(leader.asked) == 0 {
			t.Errorf("%s: the leader was asked for %q, and another member for %q", name, leader.asked, first.asked)
		}
		results := call(clientOf("1", first, &here{err: rpc.ErrUnreachable}))
		if err := results[len(results)-1]; err != nil {
			t.Errorf("%s: %v although another member can be reached", name, err)
		}
	}
}

// An edge may be of another version, and cannot have a member list more than a client gets.
func TestRequestsAreChecked(t *testing.T) {
	for _, payload := range []string{"", "[]", `{"operation":"rename","bucket":"docs"}`} {
		if answer, err := buckets.Answer(t.Context(), &here{}, nil, []byte(payload)); err == nil {
			t.Errorf("%s is answered %s", payload, answer)
		}
	}
	for limit, want := range map[int]string{-1: " 0]", 5000: " 1000]"} {
		asked := &here{}
		if _, _, err := client(asked).Streams(t.Context(), "", "", limit); err != nil || !strings.HasSuffix(asked.asked[0], want) {
			t.Errorf("limit %d: %q, %v", limit, asked.asked, err)
		}
	}
}

func TestOnlyListingsWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listings := quota.NewQueue(1 << 20)
		if err := listings.Acquire(t.Context(), 1<<20); err != nil {
			t.Fatal(err)
		}
		for operation, waits := range map[string]bool{"streams": true, "charges": true, "usage": false} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := buckets.Answer(ctx, &here{}, listings, []byte(`{"limit":1,"operation":"`+operation+`"}`))
			if cancel(); errors.Is(err, context.DeadlineExceeded) != waits {
				t.Errorf("%s: %v", operation, err)
			}
		}
	})
}

func TestOnlyOperationsThatCanBeRepeatedGoPastAHungMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, call := range operations(t.Context()) {
			up, began := &here{}, time.Now()
			results := call(buckets.NewClient(func() []string { return []string{"hung", "up"} }, func() string { return "" },
				func(ctx context.Context, member string, payload []byte) ([]byte, error) {
					if member == "hung" {
						return nil, backoff.Sleep(ctx, time.Hour)
					}
					return buckets.Answer(ctx, up, nil, payload)
				}))
			err, _ := results[len(results)-1].(error)
			once, limit := name == "create" || name == "configure" || name == "delete", 2*time.Second
			if once {
				limit = time.Minute
			}
			if took := time.Since(began); errors.Is(err, store.ErrUnavailable) != once || len(up.asked) == 0 != once || took > limit {
				t.Errorf("%s: %v after %v, and the second member was asked for %q", name, err, took, up.asked)
			}
		}
	})
}
