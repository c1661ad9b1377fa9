package wake_test

import (
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

func golden(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// The golden files pin the record formats of docs/internals/formats/subscription.md,
// version 1: every field set, so that a renamed or lost one shows.
func TestGoldenSubscription(t *testing.T) {
	s := wake.Subscription{
		ID: "sub-1", Base: "https://server.example/v1/stream/__ds", Hash: "0a1b", Created: 1778324210000, Links: 2,
		Config: wake.Config{
			Type:        wake.Webhook,
			Pattern:     "events/*",
			WebhookURL:  "https://worker.example/hook",
			WakeStream:  "wake/pool",
			LeaseTTL:    30_000,
			Description: "event processor",
		},
		Generation: 7, Phase: wake.Waking, WakeID: "w_ABC", Trigger: "events/a", Holder: "worker-1",
		Deadline: 1778324240000, Attempts: 3, NextAttempt: 1778324214000,
	}
	record, err := s.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if got, want := string(record)+"\n", golden(t, "subscription.v1.json"); got != want {
		t.Errorf("record\n%swant\n%s", got, want)
	}
	back, err := wake.DecodeSubscription(record)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := back.Encode(); err != nil || string(again) != string(record) {
		t.Errorf("decoded and encoded: %s, %v", again, err)
	}
}

// Version 2 is for subscriptions with marks only, so that earlier releases read all others and
// refuse these.
func TestGoldenSubscriptionWithMarks(t *testing.T) {
	s := wake.Subscription{
		ID: "sub-1", Hash: "0a1b", Created: 1778324210000, Links: 2, Blocks: 3, Overflow: true, Tenant: "0123456789abcdef",
		Config: wake.Config{Type: wake.PullWake, Pattern: "jobs/*", WakeStream: "wakes", LeaseTTL: 30_000},
		Phase:  wake.Idle, Attempts: 1, Cause: wake.WakeStreamClosed,
	}
	want := golden(t, "subscription.v2.json")
	back, err := wake.DecodeSubscription([]byte(want))
	if record, _ := s.Encode(); err != nil || string(record)+"\n" != want || !reflect.DeepEqual(back, s) {
		t.Errorf("record %s, decoded %+v, %v", record, back, err)
	}
	s.Blocks = 0
	if record, _ := s.Encode(); !strings.HasPrefix(string(record), `{"v":1,`) {
		t.Errorf("without marks: %s", record)
	}
}

// Version 3 is for subscriptions outside the built-in bucket.
func TestGoldenSubscriptionInABucket(t *testing.T) {
	s := wake.Subscription{
		ID: stream.SubscriptionID("acme", "sub-1"), Hash: "0a1b", Created: 1778324210000, BucketCreated: 1778324200000, Blocks: 3,
		Config: wake.Config{Type: wake.PullWake, Pattern: "jobs/*", WakeStream: "wakes", LeaseTTL: 30_000}, Phase: wake.Idle,
	}
	want := golden(t, "subscription.v3.json")
	back, err := wake.DecodeSubscription([]byte(want))
	if record, _ := s.Encode(); err != nil || string(record)+"\n" != want || !reflect.DeepEqual(back, s) {
		t.Errorf("record %s, decoded %+v, %v", record, back, err)
	}
}

// The addresses of marks are part of the format.
func TestGoldenMarks(t *testing.T) {
	info := stream.Info{Name: "v1/jobs/1", ID: (5*1024+9)*stream.MaxGroups + 7, Tail: 3}
	mark, blocks := wake.MarkAt(info, 3), wake.Blocks{}
	blocks.Add(mark)
	record := blocks[mark.Block].Encode()
	if got := hex.EncodeToString(record) + "\n"; mark != (wake.Mark{Block: 0x5007, Bit: 9}) || got != golden(t, "block.v1.hex") {
		t.Errorf("mark %+v, record %s", mark, got)
	}
	if back, err := wake.DecodeBlock(record); err != nil || back != blocks[mark.Block] {
		t.Errorf("decoded %x, %v", back, err)
	}
	info.ID, info.History = 1, stream.LegacyHistory()
	if mark := wake.MarkAt(info, 3); mark != (wake.Mark{Block: 0xa3e3c66ca3a6a9f0}) {
		t.Errorf("a migrated stream has the mark %#x", mark)
	}
	for _, record := range [][]byte{nil, {1}, {2, 1}, slices.Repeat([]byte{1}, 130)} {
		if _, err := wake.DecodeBlock(record); !errors.Is(err, wake.ErrRecord) {
			t.Errorf("block %x: %v", record, err)
		}
	}
}

func TestGoldenLink(t *testing.T) {
	link := wake.Link{Path: "events/a", Explicit: true, Stream: 12, Acked: stream.Offset{Position: 9_999_999_999_999_999, Incarnation: 11}}
	record := link.Encode()
	if got, want := hex.EncodeToString(record)+"\n", golden(t, "link.v2.hex"); got != want {
		t.Errorf("record\n%swant\n%s", got, want)
	}
	if back, err := wake.DecodeLink("events/a", record); err != nil || back != link {
		t.Errorf("decoded %+v, %v", back, err)
	}
}

func TestGoldenLinkWithSkippedBytes(t *testing.T) {
	link := wake.Link{Path: "events/a", Stream: 12, Acked: stream.Offset{Position: 300, Incarnation: 12}, Skipped: 258}
	record := link.Encode()
	if got, want := hex.EncodeToString(record)+"\n", golden(t, "link.v3.hex"); got != want {
		t.Errorf("record\n%swant\n%s", got, want)
	}
	if back, err := wake.DecodeLink("events/a", record); err != nil || back != link {
		t.Errorf("decoded %+v, %v", back, err)
	}
}

func TestGoldenLinkWithAnAttempt(t *testing.T) {
	link := wake.Link{
		Path: "events/a", Explicit: true, Stream: 12, Acked: stream.Offset{Position: 300, Incarnation: 11}, Skipped: 258,
		CloseAcked: true, Since: 1778324210000,
		Attempt: wake.Attempt{Count: 3, Crashes: 2, Running: true, RetryAt: 1778324214000, Error: "boom"},
	}
	record := link.Encode()
	if got, want := hex.EncodeToString(record)+"\n", golden(t, "link.v4.hex"); got != want {
		t.Errorf("record\n%swant\n%s", got, want)
	}
	if back, err := wake.DecodeLink("events/a", record); err != nil || back != link {
		t.Errorf("decoded %+v, %v", back, err)
	}
	if _, err := wake.DecodeLink("events/a", record[:57]); !errors.Is(err, wake.ErrRecord) {
		t.Errorf("a short record: %v", err)
	}
}

func TestGoldenSubscriptionWithTheWorkerExtension(t *testing.T) {
	record, err := wake.Subscription{Lease: 2000, Listed: true, Closes: true, Config: wake.Config{FromBeginning: true}}.Encode()
	if text := string(record); err != nil || !strings.Contains(text, `"lease_ms":2000,"listed":true,"report_closes":true`) ||
		!strings.Contains(text, `"config":{"type":"","lease_ttl_ms":0}`) {
		t.Errorf("record %s, %v", record, err)
	}
}

func TestDecodeRefuses(t *testing.T) {
	for _, record := range []string{"", "{", "[]", "{}", `{"v":2}`, `{"v":3,"blocks":1}`, `{"v":1,"links":"x","acked":-1}`} {
		if _, err := wake.DecodeSubscription([]byte(record)); !errors.Is(err, wake.ErrRecord) {
			t.Errorf("subscription %q: %v", record, err)
		}
	}
	valid := wake.Link{Stream: 1}.Encode()
	for name, record := range map[string][]byte{
		"empty": {}, "short": valid[:25], "long": append(slices.Clone(valid), 0),
		"version": append([]byte{1}, valid[1:]...), "flags": append([]byte{2, 2}, valid[2:]...),
	} {
		if _, err := wake.DecodeLink("a", record); !errors.Is(err, wake.ErrRecord) {
			t.Errorf("link, %s: %v", name, err)
		}
	}
}

func FuzzDecodeLink(f *testing.F) {
	f.Add(wake.Link{Explicit: true, Stream: 12, Acked: stream.Offset{Position: 42, Incarnation: 12}}.Encode())
	f.Fuzz(func(t *testing.T, record []byte) {
		link, err := wake.DecodeLink("a", record)
		if err == nil && string(link.Encode()) != string(record) {
			t.Errorf("%x decodes to %+v, which encodes otherwise", record, link)
		}
	})
}

func FuzzDecodeSubscription(f *testing.F) {
	f.Add([]byte(`{"v":1,"id":"s","config":{"type":"webhook"},"phase":"idle"}`))
	f.Fuzz(func(t *testing.T, record []byte) {
		s, err := wake.DecodeSubscription(record)
		if err != nil {
			return
		}
		if _, err := s.Encode(); err != nil {
			t.Errorf("%q decodes to what cannot be encoded: %v", record, err)
		}
	})
}

// The fields of a webhook need no new version, so release 0.5 reads the record.
func TestGoldenSubscriptionWithAWebhookError(t *testing.T) {
	s := wake.Subscription{LastError: wake.WebhookError{Reason: wake.BadStatus, Status: 413}, Page: wake.Page{From: "a", To: "b"}}
	record, err := s.Encode()
	if text := string(record); err != nil || !strings.HasPrefix(text, `{"v":1,`) ||
		!strings.Contains(text, `"webhook_error":{"reason":"http_status","http_status":413},"page":{"from":"a","to":"b"}`) {
		t.Errorf("record %s, %v", text, err)
	}
}

func TestAFailureThatAnEarlierReleaseRecordedHasNoReason(t *testing.T) {
	s, err := wake.DecodeSubscription([]byte(golden(t, "subscription.v1.json")))
	if err != nil || s.Failure() != wake.WebhookFailed || s.LastError.Message(s.Config.LeaseTTL) != wake.WebhookFailed.Message() {
		t.Errorf("%+v, %v", s, err)
	}
}
