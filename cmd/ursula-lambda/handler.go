package main

import (
	"log/slog"
	"net/http"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/guard"
	"ursula/core/store"
	"ursula/edge/lambda"
	"ursula/edge/proxy"
)

// maxStreamed is the size of one catch-up read through the function URL. Lambda streams 200 MB at most.
const maxStreamed = 190 << 20

// newHandler puts the function together. Without a guard everybody may read.
func newHandler(c config.Config, g *guard.Guard, archive store.Reader, log *slog.Logger) *lambda.Handler {
	o := c.Responses()
	o.Access, o.Tails, o.Logger = access.AllowAll{}, lambda.Tails{}, log
	if g != nil {
		o.Access = g
	}
	if g != nil && len(c.Forwards()) > 0 {
		o.Access = publicElsewhere{g}
	}
	others := proxy.New(c.Forwards())
	answer := func(from lambda.Reader, pageBytes int64, pass elsewhere) http.Handler {
		o := o
		from.Alone = len(c.Forwards()) == 0
		o.PageBytes, o.Elsewhere = pageBytes, atMost(pageBytes, pass)
		o.Present = lambda.Reader{Archive: archive, Old: true} // tells readers of what a stream does not retain where to go on
		if c.Stale == config.StaleServe {
			o.Elsewhere = orOld(o, from)
		}
		o.Reader = from
		return httpapi.New(o)
	}
	return &lambda.Handler{
		Balancer: answer(lambda.Reader{Archive: archive, Limited: true}, lambda.MaxBalanced, others.Pass),
		URL:      answer(lambda.Reader{Archive: archive}, maxStreamed, streamed(others)),
		Log:      log,
	}
}

// orOld returns an Elsewhere that tells what the bucket has when no other server answers.
func orOld(o httpapi.Options, from lambda.Reader) elsewhere {
	pass := o.Elsewhere
	from.Old = true
	o.Reader, o.Elsewhere = from, func(http.ResponseWriter, *http.Request) error { return store.ErrElsewhere }
	last := httpapi.New(o)
	return func(w http.ResponseWriter, r *http.Request) error {
		if pass(w, r) != nil {
			clear(w.Header()) // last sets them again
			last.ServeHTTP(w, r)
		}
		return nil
	}
}
