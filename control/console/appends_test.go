package console_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/console"
	"ursula/control/history"
	"ursula/control/placement"
)

func noHistory(context.Context, string) ([]history.Sample, error) { return nil, nil }

func TestTheServersPagePlotsAppends(t *testing.T) {
	const minute, ms = time.Minute, time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		members := []placement.MemberStatus{{ID: "down"}}
		for _, id := range []string{"<b>", "idle", "old", "hung"} {
			members = append(members, placement.MemberStatus{ID: id, Reachable: true})
		}
		page := get(console.New(console.Options{
			Streams:    &streams{},
			Access:     credentials{},
			URL:        func(*http.Request) string { return "http://streams.test" },
			Status:     func() (placement.Status, bool) { return placement.Status{Members: members}, true },
			EdgeHealth: func() placement.Health { return placement.Health{} },
			History: func(ctx context.Context, member string) ([]history.Sample, error) {
				switch member {
				case "":
					return []history.Sample{{Age: 9 * minute, Length: 5 * minute, Appends: 30000, P50: 10 * ms, P99: 10 * ms}, {Length: 9 * minute}}, nil
				case "<b>":
					return []history.Sample{
						{Age: 3 * minute, Length: minute, Appends: 6000, P50: ms, P99: 10 * ms},
						{Age: 2 * minute, Length: minute, Appends: 12000, P50: ms, P99: 100 * ms},
						{Age: minute, Length: minute},
						{Length: minute, Appends: 6000, P50: ms, P99: 10 * ms},
					}, nil
				case "idle":
					return []history.Sample{{Length: minute}}, nil
				case "hung":
					<-ctx.Done()
				case "down":
					t.Error("an unreachable member was asked")
				}
				return nil, errors.New("no history")
			},
		}), console.Root+"servers").Body.String()

		for name, wanted := range map[string][]string{
			"Node &lt;b&gt;": {
				`"rate" d="M360 50.0H420V0.0H480V100.0H540V50.0H600"`, "Appends 100/s", "peak 200/s",
				`"p50" d="M360 100.0H420V100.0H480M540 100.0H600"`, "p50 1 ms",
				`"p99" d="M360 50.0H420V0.0H480M540 50.0H600"`, "p99 10 ms", "peak p99 100 ms at 23:58:01 UTC",
			},
			"This edge": {`"rate" d="M0 50.0H60V100.0H600"`, `"p99" d="M0 50.0H60"`, "p50 –", "p99 –"},
			"Node idle": {"No appends"}, "Node old": {"No history"}, "Node hung": {"No history"}, "Node down": {"No history"},
		} {
			_, part, _ := strings.Cut(page, "<h3>"+name+"</h3>")
			part, _, _ = strings.Cut(part, "<h3>")
			for _, want := range wanted {
				if !strings.Contains(part, want) {
					t.Errorf("%s: no %q in\n%s", name, want, part)
				}
			}
		}
		if strings.Contains(page, "<b>") {
			t.Errorf("a member's id is markup in\n%s", page)
		}
	})
}
