package namespace_test

import (
	"encoding/json"
	"errors"
	"maps"
	"testing"

	"pgregory.net/rapid"

	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/integration/lib/testtier/property"
)

// patches are JSON objects of settings, with null for some.
func patches() *rapid.Generator[map[string]any] {
	value := rapid.OneOf(rapid.Just(any(nil)), rapid.Map(rapid.IntRange(1, 9), func(n int) any { return float64(n) }))
	numbers := rapid.MapOf(rapid.SampledFrom([]string{"ttl_seconds", "keep_bytes", "keep_days", "max_streams", "max_bytes"}), value)
	return rapid.Custom(func(t *rapid.T) map[string]any {
		patch := numbers.Draw(t, "numbers")
		switch rapid.IntRange(0, 3).Draw(t, "public") {
		case 1:
			patch["public_read"] = nil
		case 2:
			patch["public_read"] = true
		}
		return patch
	})
}

// Settings are changed as RFC 7396 says of any JSON object.
func TestSettingsAreMerged(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		var settings namespace.Settings
		model := make(map[string]any)
		for _, patch := range rapid.SliceOf(patches()).Draw(t, "patches") {
			text, err := json.Marshal(patch)
			if err != nil {
				t.Fatal(err)
			}
			if settings, err = settings.Merge(text); err != nil {
				t.Fatal(err)
			}
			maps.Copy(model, patch)
			maps.DeleteFunc(model, func(_ string, value any) bool { return value == nil })
		}
		text, err := json.Marshal(settings)
		if err != nil {
			t.Fatal(err)
		}
		var got map[string]any
		if err := json.Unmarshal(text, &got); err != nil || !maps.Equal(got, model) {
			t.Fatalf("%s, want %v", text, model)
		}
	})
}

func TestSettingsThatMakeNoSense(t *testing.T) {
	for _, patch := range []string{
		``, `null`, `[]`, `3`, `{`, `{} {}`, `{"max_stream":null}`, `{"max_streams":0}`, `{"max_streams":-1}`, `{"max_bytes":1.5}`,
		`{"max_bytes":9007199254740992}`, `{"keep_bytes":"1"}`, `{"public_read":"yes"}`, `{"public_read":1}`,
	} {
		if s, err := (namespace.Settings{}).Merge([]byte(patch)); !errors.Is(err, namespace.ErrSettings) {
			t.Errorf("%s: %+v, %v", patch, s, err)
		}
	}
}

func TestWhatIsKeptOfAStream(t *testing.T) {
	snapshot := &stream.Published{At: 300}
	for _, c := range []struct {
		keep   namespace.Number
		info   stream.Info
		before uint64
		due    bool
	}{
		{0, stream.Info{Tail: 1000}, 0, false},
		{800, stream.Info{Tail: 800}, 0, false},
		{800, stream.Info{Tail: 900}, 0, false},
		{800, stream.Info{Tail: 901}, 101, true},
		{800, stream.Info{Tail: 901, First: 101}, 0, false},
		{800, stream.Info{Tail: 1200, Snapshot: snapshot}, 300, true},
		{800, stream.Info{Tail: 2000, First: 300, Snapshot: snapshot}, 300, false},
	} {
		before, due := namespace.Settings{KeepBytes: c.keep}.TrimPosition(&c.info, 0)
		if due != c.due || due && before != c.before {
			t.Errorf("keep %d of %+v: %d, %v", c.keep, c.info, before, due)
		}
	}
}

// Bytes stay for as many days as the bucket says, and at most an eighth longer beside the time
// between two looks.
func TestBytesAreKeptForSomeDays(t *testing.T) {
	const hour, look = 3600 * 1000, 3600 * 1000
	property.Check(t, func(t *rapid.T) {
		days := rapid.Int64Range(1, 9).Draw(t, "days")
		s := namespace.Settings{KeepDays: namespace.Number(days)}
		m, now := stream.NewMachine(0), int64(hour)
		apply := func(c stream.Command) {
			c.Name, c.Now = "docs/a", now
			if r, _ := m.Apply(&c, nil); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		apply(stream.Command{Op: stream.OpBucket, Bucket: "docs", BucketEpoch: 1, Fence: stream.FenceOpen})
		apply(stream.Command{Op: stream.OpCreate, Expiry: stream.Forever()})
		var written []int64 // when each byte was written
		for range rapid.IntRange(100, 600).Draw(t, "hours") {
			for range rapid.SampledFrom([]int{0, 0, 0, 1, 5}).Draw(t, "bytes") {
				apply(stream.Command{Op: stream.OpAppend, Data: []byte("x"), ContentType: stream.DefaultContentType})
				written = append(written, now)
			}
			now += rapid.Int64Range(1, look).Draw(t, "pause")
			found, _ := m.List("docs/", "docs/", now, 10)
			info := found[0]
			before, cut := s.TrimPosition(&info, now)
			if s.NeedsDate(&info, now) {
				apply(stream.Command{Op: stream.OpDate, ID: info.ID})
			}
			if cut {
				apply(stream.Command{Op: stream.OpTrim, ID: info.ID, Position: before, Automatic: true})
				info.First = before
			}
			if first := info.First; first > 0 && now-written[first-1] < days*24*hour {
				t.Fatalf("byte %d was deleted after %d hours", first-1, (now-written[first-1])/hour)
			}
			if first := info.First; first < info.Tail && now-written[first] > days*27*hour+2*look {
				t.Fatalf("byte %d is there after %d hours", first, (now-written[first])/hour)
			}
		}
	})
}
