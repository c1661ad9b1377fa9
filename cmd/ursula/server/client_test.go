package server

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	durable "ursula/core/client"
)

func value[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func createWith(t *testing.T, b *durable.Bucket, name, contentType, body string) *durable.Stream {
	t.Helper()
	s := value(b.Stream(name))(t)
	if _, _, err := s.Create(t.Context(), durable.CreateOptions{ContentType: contentType, Body: []byte(body)}); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestTheGoClientUsesTheExtensions(t *testing.T) {
	t.Parallel()
	ctx, base := t.Context(), strings.TrimSuffix(run(t, plain(t))[0].url, "/v1/stream/")
	if err := value(durable.OpenBuckets(base, durable.Options{}))(t).Create(ctx, "docs", durable.Properties{}); err != nil {
		t.Fatal(err)
	}
	asJSON := durable.AppendOptions{ContentType: inJSON}
	var b *durable.Bucket
	for _, bucket := range []string{durable.BuiltIn, "docs"} {
		b = value(durable.OpenBucket(base, bucket, durable.Options{}))(t)
		s := createWith(t, b, "run/a b", inJSON, "[1,2]")
		info := value(s.Head(ctx))(t)
		once := durable.Condition{AppendOptions: asJSON, ETag: info.ETag(), Sequence: &durable.Sequence{Producer: "p"}}
		first, again := value(s.AppendIf(ctx, []byte("[[3],4]"), once))(t), value(s.AppendIf(ctx, []byte("[[3],4]"), once))(t)
		_, stale := s.AppendIf(ctx, []byte("5"), durable.Condition{AppendOptions: asJSON, ETag: info.ETag()})
		if first.Duplicate || !again.Duplicate || !errors.Is(stale, durable.ErrPrecondition) || first.ETag != value(s.Head(ctx))(t).ETag() {
			t.Errorf("%+v, %+v, %v", first, again, stale)
		}
		if d := value(s.Bootstrap(ctx))(t); d.Snapshot != nil || len(d.Updates) != 4 {
			t.Errorf("%+v", d)
		}
		snapshot := durable.Snapshot{At: info.Next, ContentType: "x/y", Data: []byte("\r\n--\x00")}
		snapshot.Digest = value(s.PublishSnapshot(ctx, snapshot, ""))(t)
		value(0, s.Trim(ctx, info.Next))(t)
		want := durable.Document{Snapshot: &snapshot, Updates: [][]byte{[]byte("[3]"), []byte("4")}, Next: first.Next}
		if got := value(s.Bootstrap(ctx))(t); !reflect.DeepEqual(got, want) || !reflect.DeepEqual(value(s.Snapshot(ctx))(t), snapshot) {
			t.Errorf("%+v, want %+v", got, want)
		}
	}

	other := createWith(t, b, "run/b", inJSON, "")
	operations := []durable.Operation{
		{Stream: "b", Data: []byte("1"), AppendOptions: asJSON},
		{Stream: "a b", Data: []byte("5"), AppendOptions: asJSON, ETag: `"other"`},
	}
	if _, err := b.Transact(ctx, "run", operations...); !errors.Is(err, durable.ErrPrecondition) {
		t.Error(err)
	}
	operations[1].ETag = ""
	outcomes := value(b.Transact(ctx, "run", operations...))(t)
	if page := value(other.Page(ctx, durable.Start, 0))(t); string(page.Data) != "[1]" || page.Next != outcomes[0].Next {
		t.Errorf("%+v, %+v", page, outcomes)
	}
}

// offline is a transport that can refuse new requests.
type offline struct{ atomic.Bool }

func (o *offline) RoundTrip(r *http.Request) (*http.Response, error) {
	if o.Load() {
		return nil, errors.New("offline")
	}
	return http.DefaultTransport.RoundTrip(r)
}

func TestTheGoClientFollowsManyStreamsWithRenewedURLs(t *testing.T) {
	t.Parallel()
	secret := []byte(strings.Repeat("s", 32))
	c := plain(t)
	c.SSERotate, c.Access = 20*time.Millisecond, config.Access{Auth: config.AuthTokens, Tokens: write(t, "tokens", ""), URLKey: write(t, "key", string(secret))}
	ctx, base := t.Context(), strings.TrimSuffix(run(t, c)[0].url, "/v1/stream/")
	permission := durable.Permission{Name: "ann/", Prefix: true, May: []string{"read", "append", "create", "delete"}, For: time.Hour}
	writer := value(durable.OpenBucket(base, durable.BuiltIn, durable.Options{Token: value(durable.SignToken(secret, permission))(t)}))(t)
	network, failed := new(offline), make(chan struct{}, 16)
	reader := value(durable.OpenBucket(base, durable.BuiltIn, durable.Options{
		Token: "expired", Renew: func(context.Context) (string, error) { return durable.SignURL(base, secret, permission) },
		HTTP:  &http.Client{Transport: network},
		Retry: durable.Retry{Attempts: -1, First: time.Millisecond, OnFailure: func(error) { failed <- struct{}{} }},
	}))(t)
	log, doomed := createWith(t, writer, "ann/log", inText, "0"), createWith(t, writer, "ann/doomed", inJSON, "1")

	answers := []string{"<html>\r\n502</html>", value(durable.SignToken(secret, permission))(t) + "\n"}
	newcomer := value(durable.OpenBucket(base, durable.BuiltIn, durable.Options{Renew: func(context.Context) (answer string, _ error) {
		answer, answers = answers[0], answers[1:]
		return answer, nil
	}}))(t)
	for u, err := range newcomer.Follow(ctx, map[string]durable.Offset{"ann/log": durable.Start}) {
		if err != nil || string(u.Data) != "0" {
			t.Errorf("without a first token, and after a failed renewal: %+v, %v", u, err)
		}
		break
	}

	got := map[string]string{}
	for u, err := range reader.Follow(ctx, map[string]durable.Offset{"ann/log": durable.Start, "ben/log": durable.Now}) {
		if got[u.Name] += string(value(u.Data, err)(t)); u.Refused != nil {
			got[u.Name] += u.Refused.Code
		} else if n := len(got[u.Name]); len(u.Data) > 0 && !u.Closed {
			time.Sleep(c.SSERotate)
			value(log.Append(ctx, strings.NewReader(fmt.Sprint(n)), durable.AppendOptions{ContentType: inText, Close: n == 9}))(t)
		}
	}
	if want := map[string]string{"ann/log": "0123456789", "ben/log": "stream-not-found"}; !reflect.DeepEqual(got, want) {
		t.Errorf("%q", got)
	}

	changes := make(chan durable.Change)
	watching, stop := context.WithCancel(ctx)
	defer stop()
	go pipe(watching, reader.Watch(watching, "ann/"), changes)
	for _, want := range []string{"ann/doomed", "ann/log"} {
		if c := <-changes; c.Name != want || c.Deleted {
			t.Errorf("%+v, want %s", c, want)
		}
	}
	network.Store(true)
	for waiting := true; waiting; {
		select {
		case <-changes:
		case <-failed:
			waiting = false
		}
	}
	value(0, doomed.Delete(ctx))(t)
	network.Store(false)
	for c := range changes {
		if !c.Current {
			if c.Name != "ann/doomed" || !c.Deleted {
				t.Errorf("%+v", c)
			}
			return
		}
	}
	t.Error("the deletion was missed")
}

func pipe(ctx context.Context, from iter.Seq2[durable.Change, error], to chan<- durable.Change) {
	defer close(to)
	for c, err := range from {
		if err != nil {
			return
		}
		select {
		case to <- c:
		case <-ctx.Done():
		}
	}
}

func TestTheGoClientListsAndWatchesAttributes(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	base := strings.TrimSuffix(run(t, plain(t))[0].url, "/v1/stream/")
	b := value(durable.OpenBucket(base, durable.BuiltIn, durable.Options{}))(t).WithAttributes()
	s := createWith(t, b, "inbox/a", inText, "")
	changes := make(chan durable.Change)
	go pipe(ctx, b.Watch(ctx, "inbox/"), changes)
	if first, current := <-changes, <-changes; first.Attributes != "{}" || !current.Current {
		t.Fatalf("%+v, %+v", first, current)
	}
	const titled = `{"title":"t"}`
	value(0, s.SetAttributes(ctx, []byte(titled)))(t)
	if c := <-changes; c.Attributes != titled {
		t.Errorf("%+v", c)
	}
	var listed []durable.JSONText
	for l, err := range b.Streams(ctx, "inbox/") {
		listed = append(listed, value(l, err)(t).Attributes)
	}
	if len(listed) != 1 || listed[0] != titled {
		t.Errorf("%q", listed)
	}
}
