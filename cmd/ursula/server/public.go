package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"ursula/core/base/rpc"

	"ursula/core/httpapi"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/control"
	"ursula/core/httpapi/lean"
	"ursula/core/httpapi/pace"
	"ursula/core/httpapi/writev"
)

const (
	readHeaderTimeout = 10 * time.Second
	idleTimeout       = lean.DefaultIdleTimeout
)

// protocols are HTTP/1.1 and HTTP/2. Without TLS, HTTP/2 is for clients that know it from
// the start.
func protocols() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return p
}

// publicServer serves the clients whose requests are not plain, with a handler that
// serves the others, too.
func (s *Server) publicServer(h http.Handler) *http.Server {
	return &http.Server{
		Handler:           s.pacer.Handler(h),
		Protocols:         protocols(),
		MaxHeaderBytes:    int(s.config.Limits.HeaderBytes),
		ReadHeaderTimeout: readHeaderTimeout,
		IdleTimeout:       idleTimeout,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: httpapi.MaxStreams},
		ConnContext:       connContext,
		ConnState:         conns.TrackState,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		TLSConfig:         s.secure,
	}
}

func connContext(ctx context.Context, conn net.Conn) context.Context {
	return httpapi.ConnContext(writev.Context(ctx, conn))
}

func (s *Server) protocolOptions() httpapi.Options {
	c := &s.config
	o := c.Responses()
	o.Reader, o.Writer = s.streams()
	o.Records = s.node
	o.Buckets = s.node.Buckets()
	o.Access, o.Tails, o.Control, o.Logger = s.access, s.hub, s.controlHandler(), s.log
	o.LongPoll, o.Heartbeat, o.Rotate = c.LongPollTimeout, c.SSEHeartbeat, c.SSERotate
	o.MaxBody, o.InFlight, o.Answers, o.PageBytes = s.maxBody(), c.Limits.InflightBytes, c.Limits.AnswerBytes, c.Limits.PageBytes
	if s.edge != nil {
		o.IsTail, o.PieceBytes, o.Present = s.isTail, edgePiece, s.node
		o.Access = oncePublic{s.access, func(bucket string) bool { return s.isCutOff() && s.node.IsPublic(bucket) }}
	}
	return o
}

// controlHandler serves requests about subscriptions: here, or in a cluster where
// they are driven.
func (s *Server) controlHandler() http.Handler {
	if s.edge != nil {
		return s.edgeControlHandler()
	}
	options := control.Options{Access: s.access, PublicURL: s.config.PublicURL, TLS: s.secure != nil, Log: s.log}
	here := control.New(s.subscriptions.Load(), options)
	if s.cluster == nil {
		return here
	}
	options.Proxied = true
	proxied := control.New(s.subscriptions.Load(), options)
	s.serve(&http.Server{Handler: pace.New(pace.Default(), 0).Handler(s.telemetry.Hop(proxied)), ReadHeaderTimeout: readHeaderTimeout}, s.cluster.links.Service(rpc.ServiceControl))
	return newSubscriptionHop(here, s.node.LeaderOfHome, s.cluster.openControl, s.telemetry.Inject)
}

// mostPassed bounds the bodies that one node stores on others. Stored JSON can have half as many bytes again, and an entry of more than
// 64 MiB would never reach a follower.
const mostPassed = 40 << 20

// maxBody is the longest request body that can be stored. It must fit under the hot
// budget's reject mark beside others: a longer body would be told to try again for ever.
func (s *Server) maxBody() int64 {
	c := &s.config
	most := min(c.Limits.Body, s.hotMark(c.Hot.RejectAt)/2)
	if s.cluster != nil || s.edge != nil {
		most = min(most, mostPassed)
	}
	if most < c.Limits.Body {
		s.log.Warn("request bodies are limited by hot-bytes, or what nodes pass each other", "max_body", most)
	}
	return most
}
