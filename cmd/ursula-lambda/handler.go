package main

import (
	"log/slog"
	"net/http"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/guard"
	"ursula/core/httpapi/problem"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/edge/lambda"
	"ursula/edge/lambda/delegate"
	"ursula/edge/proxy"
)

// newHandler assembles the function's handlers. Without a guard everybody may read.
func newHandler(c config.Config, g *guard.Guard, archive store.Reader, log *slog.Logger) *lambda.Handler {
	o := c.Responses()
	o.Access, o.Tails, o.Logger = access.AllowAll{}, lambda.Tails{}, log
	o.Settings, _ = archive.(configured.Settings)
	if g != nil {
		o.Access = g
	}
	if g != nil && len(c.Forwards()) > 0 {
		o.Access = delegate.RefusedReads{Policy: g}
	}
	others := proxy.New(c.Forwards())
	answer := func(from lambda.Reader, pageBytes int64, pass delegate.Func) http.Handler {
		o := o
		from.Alone = len(c.Forwards()) == 0
		o.PageBytes, o.Elsewhere = pageBytes, delegate.AtMost(pageBytes, pass)
		// Present gives readers of trimmed data the offset at which to continue.
		o.Present = lambda.Reader{Archive: archive, ServeStale: true}
		if c.Stale == config.StaleServe {
			o.Elsewhere = delegate.OrStale(o, from)
		}
		o.Reader = from
		return httpapi.New(o)
	}
	return &lambda.Handler{
		Balancer: answer(lambda.Reader{Archive: archive, Limited: true}, lambda.MaxBalanced, others.Pass),
		URL:      answer(lambda.Reader{Archive: archive}, delegate.MaxStreamed, delegate.Streamed(others)),
		Log:      log,
		Refusals: problem.NewTally(log),
	}
}
