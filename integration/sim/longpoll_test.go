package sim

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"
)

// A poll must not delay a read that renews the stream, which would here expire before that read.
func TestFloorPollsAtAnEdgeRenewATTL(t *testing.T) {
	plan := floorPlan(countedSync)
	plan.Config.LongPollTimeout = 8 * time.Second
	playFloor(t, plan, countedTrip, func(f *floor) {
		leader, _ := f.serversOf("s")
		f.do(leader, http.MethodPut, "/v1/stream/s", "", "Stream-TTL", "6")
		var polls sync.WaitGroup
		defer polls.Wait()
		poll := func(offset string) {
			polls.Go(func() {
				_, _, _ = f.send(f.Edges()[0], http.MethodGet, "/v1/stream/s?live=long-poll&offset="+offset, "")
			})
		}
		poll("now")
		time.Sleep(time.Second)
		appended, _ := f.do(leader, http.MethodPost, "/v1/stream/s", "1")
		time.Sleep(countedTrip * 10)
		poll(appended.Get("Stream-Next-Offset")) // keeps the tail known
		time.Sleep(4 * time.Second)
		poll(appended.Get("Stream-Next-Offset"))
		time.Sleep(5 * time.Second)
		f.do(leader, http.MethodHead, "/v1/stream/s", "")
	})
}

// A poll that has made its read depends on events, which an edge loses with its connections.
func TestFloorAPollAtAnEdgeLearnsWhatItMissed(t *testing.T) {
	plan := floorPlan(countedSync)
	plan.Config.LongPollTimeout = time.Minute
	playFloor(t, plan, countedTrip, func(f *floor) {
		edge := f.Edges()[0]
		links := func(from, to netip.Addr) bool {
			return (from == edge.ip || to == edge.ip) && from != f.clients.ip && to != f.clients.ip
		}
		for _, name := range []string{"appended", "recreated"} {
			leader, _ := f.serversOf(name)
			path := "/v1/stream/" + name
			f.do(leader, http.MethodPut, path, "")
			var polls sync.WaitGroup
			var offset string
			var header http.Header
			var body []byte
			var err error
			polls.Go(func() {
				if header, _, err = f.send(edge, http.MethodGet, path+"?live=long-poll&offset=now", ""); err == nil {
					offset = header.Get("Stream-Next-Offset")
					header, body, err = f.send(edge, http.MethodGet, path+"?live=long-poll&offset="+offset, "")
				}
			})
			time.Sleep(time.Second)
			f.do(leader, http.MethodPost, path, "1")
			time.Sleep(time.Second)
			heal := f.network.add(rule{hold: true, match: links})
			if name == "recreated" {
				f.do(leader, http.MethodDelete, path, "")
				f.do(leader, http.MethodPut, path, "1")
			}
			f.do(leader, http.MethodPost, path, "2")
			time.Sleep(countedTrip)
			f.network.reset(links) // the events are lost
			heal()
			took := timed(polls.Wait)
			delivered := err == nil && string(body) == "[2]"
			refused := err != nil && strings.Contains(err.Error(), ": 4") && header.Get("Cache-Control") == "no-store"
			if took > 5*time.Second || name == "appended" && !delivered || name == "recreated" && !refused {
				f.Fail(fmt.Errorf("%s: after %v, the poll at %s got %q, %v", name, took, offset, body, err))
			}
			f.Report("%s: answered %v after the edge was back (%v)", name, took, err)
		}
	})
}
