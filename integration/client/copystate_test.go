package client

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// stateAppends returns the keys of a stream's messages, with a bar between those that have
// different offsets.
func (s site) stateAppends(name string) (keys string, offsets []string) {
	var messages []struct {
		Key     string
		Headers struct{ Offset string }
	}
	if err := json.Unmarshal([]byte(s.read(name)), &messages); err != nil {
		s.t.Fatal(err)
	}
	for i, m := range messages {
		if i > 0 && m.Headers.Offset != offsets[i-1] {
			keys += "|"
		}
		keys, offsets = keys+m.Key, append(offsets, m.Headers.Offset)
	}
	return keys, offsets
}

func TestCopyKeepsTheAppendsOfTheReferenceServersStateMessages(t *testing.T) {
	harness.Parallel(t)
	old, ours := site{t, reference(t)}, site{t, harness.Start(t, harness.Config{}).URL()}
	ours.do("PUT", "/agents", "", "")
	ours.do("PATCH", "/agents", "application/merge-patch+json", `{"message_offsets":true}`)
	rows := func(keys string) string {
		var all []string
		for _, key := range keys {
			all = append(all, fmt.Sprintf(`{"type":"t","key":"%c","headers":{"operation":"insert"}}`, key))
		}
		return "[" + strings.Join(all, ",") + "]"
	}
	old.do("PUT", "log", asJSON, rows("abc"))
	for _, appends := range [][]string{{"d", "ef"}, {"g", "h", "ijk"}} {
		for _, keys := range appends {
			old.do("POST", "log", asJSON, rows(keys))
		}
		want, _ := old.stateAppends("log")
		for _, hop := range [][2]string{
			{old.stream("log"), ours.stream("/agents/log")}, {ours.stream("/agents/log"), old.stream("back")},
			{old.stream("log"), ours.stream("plain")}, {ours.stream("plain"), old.stream("singles")},
		} {
			mustCopy(t, "1 copied and verified", hop[0], hop[1])
		}
		got, offsets := ours.stateAppends("/agents/log")
		if back, _ := old.stateAppends("back"); got != want || back != want || !strings.HasPrefix(want, "abc|d|ef") {
			t.Fatalf("the source has %s, its copy %s, and the copy of that %s", want, got, back)
		}
		if rest, _ := ours.stateAppends("/agents/log?offset=" + offsets[0]); "abc|"+rest != want {
			t.Errorf("a reader resumes with %s", rest)
		}
		keys := strings.ReplaceAll(want, "|", "")
		if got := ours.read("plain"); got != rows(keys) {
			t.Errorf("the copy without offsets has %s", got)
		}
		if _, offsets := old.stateAppends("singles"); len(slices.Compact(offsets)) != len(keys) {
			t.Errorf("messages without known ends share offsets: %q", offsets)
		}
	}
}
