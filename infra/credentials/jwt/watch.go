package jwt

import (
	"context"
	"time"
)

// Watch keeps the issuer's keys up to date, and saves them, until ctx ends.
func (i *Issuer) Watch(ctx context.Context) {
	for ctx.Err() == nil {
		var due <-chan time.Time
		if wait := i.keys.due(); wait > 0 {
			due = time.After(wait)
		} else {
			i.keys.refresh(ctx)
		}
		select {
		case <-due:
		case <-i.keys.fetched:
			if err := i.save(i.keys.current.Load()); err != nil {
				i.options.Log.Warn("the issuer's keys are not kept for the next start", "error", err)
			}
		case <-ctx.Done():
		}
	}
}

// Look fetches the keys if that is due, and waits until the fetch is 2 seconds old at most. It is
// for programs that are suspended between requests, in which Watch cannot keep time.
func (i *Issuer) Look() {
	if i.keys.current.Load().size() > 0 && i.keys.due() <= 0 { // without keys, none can be outdated
		f := i.keys.refresh(context.Background())
		f.wait(longestWait - time.Since(f.began))
	}
}
