package server

import (
	"context"
	"net/http"

	"ursula/control/admin"
	"ursula/control/cluster"
	"ursula/control/health/watchdog"
	"ursula/control/history"
	"ursula/control/placement"
	"ursula/core/httpapi/control"
	"ursula/core/node/buckets"
	"ursula/infra/otel"
)

// standalone is the role of a node without a cluster.
type standalone struct{ *storage }

func (s *standalone) routeAdmin(mux *http.ServeMux) {
	s.handle(mux, &s.routes.cluster, admin.StandalonePath)
	s.handle(mux, refuse(http.StatusNotFound, "no-cluster", "this node is not a member of a cluster: it runs without --cluster-listen"), "/v1/")
	s.handle(mux, refuse(http.StatusNotFound, "no-cluster", "this is the admin port. "+admin.StreamsHint),
		"/v1/stream", "/v1/stream/", "/v1/buckets", "/v1/buckets/")
	s.routeStores(mux)
}

func (s *standalone) start(ctx context.Context) error {
	options, err := s.prepareNode()
	if err != nil {
		return err
	}
	if err := s.openNode(ctx, options); err != nil {
		return err
	}
	s.startWatchdog(watchdog.Start)
	if s.secret, err = admin.OpenSecret(s.node.Directory(), s.log); err != nil {
		return err
	}
	s.goUntil(stopSecretLookup, func(ctx context.Context) { s.secret.Learn(ctx, s.node.ClusterMetadata(admin.RecordKey)) })
	s.startStores(nil, noStatus)
	s.startRepairs(nil)
	return s.startSubscriptions(nil, func() {})
}

func (s *standalone) buildAPI() api {
	s.routes.cluster.Set(admin.NewStandalone(s.status, s.adminOptions()))
	a := s.newAPI(control.New(s.subscriptions, s.controlOptions()), maxBody(&s.config, false, s.log))
	a.console.Status = func() (placement.Status, bool) { return s.status(), true }
	a.console.History = func(context.Context, string) ([]history.Sample, error) { return s.history.Samples(), nil }
	return a
}

func (s *standalone) awaitReady(ctx context.Context) error {
	if err := s.node.Ready(ctx); err != nil {
		return err
	}
	return s.checkData(ctx)
}

func (s *standalone) awaitListen(ctx context.Context) error { return s.awaitStore(ctx) }
func (s *standalone) unserved() string                      { return s.watchdog.Unready() }
func (s *standalone) rolloutBlocked() string                { return "" }
func (s *standalone) mayBeStale(*buckets.Policy) bool       { return false }
func (s *standalone) clusterStats() (otel.Cluster, bool)    { return otel.Cluster{}, false }

func (s *standalone) status() placement.Status {
	return cluster.StandaloneStatus(s.node, s.config.Cluster.NodeID, s.config.Listen, s.reports())
}
