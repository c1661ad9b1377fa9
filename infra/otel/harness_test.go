package otel

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"ursula/core/base/pacer"
	"ursula/infra/otel/tracing"
	"ursula/infra/rpc/transport"
)

// server is a handler behind the middleware, its snapshot, and a port to scrape.
type server struct {
	t         *testing.T
	telemetry *Telemetry
	snapshot  atomic.Pointer[Snapshot]
	cluster   atomic.Pointer[Cluster]
	public    *httptest.Server
	admin     *httptest.Server
}

func newServer(t *testing.T, handler http.HandlerFunc) *server {
	t.Helper()
	return newServerOf(t, false, handler)
}

func newServerOf(t *testing.T, edge bool, handler http.HandlerFunc) *server {
	t.Helper()
	s := &server{t: t}
	telemetry, err := Open(Options{Snapshot: s.take, Cluster: s.takeCluster, Edge: edge, Routes: byQuery(), Logger: discard()})
	if err != nil {
		t.Fatal(err)
	}
	s.telemetry = telemetry
	s.public = httptest.NewUnstartedServer(telemetry.Middleware(handler))
	s.public.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	s.public.Start()
	s.admin = httptest.NewServer(telemetry.Handler())
	t.Cleanup(func() {
		s.public.Close()
		s.admin.Close()
		if err := telemetry.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return s
}

func discard() *slog.Logger { return slog.New(slog.DiscardHandler) }

// byQuery are two routes, of which requests with a query take the second.
func byQuery() tracing.Routes {
	return tracing.Routes{
		Names: []string{"plain", "query"}, Of: func(r *http.Request) int { return min(1, len(r.URL.RawQuery)) },
		Waits: func(r *http.Request) bool { return r.URL.RawQuery != "" },
		Template: func(r *http.Request) string {
			if r.URL.RawQuery != "" {
				return ""
			}
			return "/plain"
		},
	}
}

func (s *server) take() (Snapshot, bool) {
	if p := s.snapshot.Load(); p != nil {
		return *p, true
	}
	return Snapshot{}, false
}

func (s *server) takeCluster() (Cluster, bool) {
	if c := s.cluster.Load(); c != nil {
		return *c, true
	}
	return Cluster{}, false
}

// send asks the handler and reports the status.
func (s *server) send(method, target string) int {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.public.URL+target, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	answer, err := s.public.Client().Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	answer.Body.Close()
	return answer.StatusCode
}

// scrape reads what a Prometheus server would.
func (s *server) scrape() map[string]*dto.MetricFamily {
	s.t.Helper()
	answer, err := s.admin.Client().Get(s.admin.URL)
	if err != nil {
		s.t.Fatal(err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		s.t.Fatalf("scrape: %s", answer.Status)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(answer.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return families
}

// number gives each integer in v a value of its own, such that no sum of two is a third, and sets
// each bool.
func number(v reflect.Value, count *int64) {
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			number(field, count)
		}
	case reflect.Array, reflect.Slice:
		for i := range v.Len() {
			number(v.Index(i), count)
		}
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64, reflect.Uint64:
		*count++
		v.Set(reflect.ValueOf(1_000_000 + *count**count).Convert(v.Type()))
	}
}

func numbered() (s Snapshot) {
	s.Health.Conditions = []Condition{{Name: "slow"}}
	number(reflect.ValueOf(&s).Elem(), new(int64))
	s.Node.Background = []pacer.Usage{{Kind: pacer.Flush, Busy: 1250 * time.Millisecond, Backlog: 4096}, {Kind: pacer.Scrub}}
	return s
}

// numberedCluster has one peer, of whose two links only the first is connected.
func numberedCluster() Cluster {
	c := Cluster{Peers: []transport.PeerStatus{{ID: "2", Links: make([]transport.LinkStatus, 2)}}}
	number(reflect.ValueOf(&c).Elem(), new(int64))
	links := c.Peers[0].Links
	links[0].Class, links[1].Class, links[1].Connected = transport.ClassLog, transport.ClassCall, false
	return c
}

// busy is a node of which every metric can be scraped.
func busy(t *testing.T) *server { return busyOf(t, false) }

func busyOf(t *testing.T, edge bool) *server {
	t.Helper()
	s := newServerOf(t, edge, refusing)
	snapshot := numbered()
	s.snapshot.Store(&snapshot)
	cluster := numberedCluster()
	s.cluster.Store(&cluster)
	s.telemetry.Synced(4096, 130*time.Microsecond)
	s.telemetry.RecordStoreRequest("get", 20*time.Millisecond, true)
	s.send(http.MethodGet, "/")
	s.telemetry.CountRefusals("admin", http.HandlerFunc(refusing)).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/own", nil))
	return s
}
