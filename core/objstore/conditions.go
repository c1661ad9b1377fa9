package objstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ursula/core/base/backoff"
)

// ErrIncompatible says that the store lacks a feature that Ursula needs. Retrying does not help.
var ErrIncompatible = errors.New("the object store is not compatible")

// ErrUnconditional is the ErrIncompatible of a store that rejects or ignores conditional writes.
var ErrUnconditional = fmt.Errorf("%w: it does not honour conditional writes, "+
	"by which Ursula keeps leaders apart: use another store, or a newer version of it", ErrIncompatible)

const (
	competingWriters = 8

	// A step of a check is tried checkAttempts times, but is not begun again after checkPatience.
	checkAttempts = 8
	checkPatience = 30 * time.Second
)

// violation is a result that no lost connection or false "not found" explains. One is enough to
// refuse a store, because a store that breaks its promises only sometimes is no safer.
type violation struct{ error }

func (v violation) Unwrap() error { return v.error }

// CheckConditions tests that exactly one of several writers wins on a condition, and that its
// object can be read back. It repeats a test that has failed without proof. The error wraps
// ErrIncompatible if the store fails the test; after other errors the check can be repeated later.
// It writes objects under check/ and deletes them.
func CheckConditions(ctx context.Context, b Conditional) error {
	var written []Scratch
	err := persist(ctx, func() error {
		scratch := NewScratch() // a write of the last attempt may still arrive
		written = append(written, scratch)
		return checkOnce(ctx, b, scratch.Key())
	})
	for _, scratch := range written {
		remove := func() error { return scratch.Remove(context.WithoutCancel(ctx), b) }
		if err == nil {
			err = persist(ctx, remove)
		} else if remove() != nil {
			break // the store is down, and a leftover is harmless
		}
	}
	return err
}

// persist repeats a step until it succeeds or finds a violation, and returns its last error. A
// store that twice refuses conditions is believed, so that a node stops before it serves.
func persist(ctx context.Context, step func() error) error {
	pauses := backoff.Schedule{First: 20 * time.Millisecond, Longest: 500 * time.Millisecond}
	refusals := 0
	for attempt, began := 1, time.Now(); ; attempt++ {
		err := step()
		if errors.Is(err, ErrUnconditional) {
			refusals++
		}
		_, proven := errors.AsType[violation](err)
		if err == nil || proven || refusals == 2 || attempt == checkAttempts || time.Since(began) > checkPatience {
			return err
		}
		if err := backoff.Sleep(ctx, pauses.Pause(attempt)); err != nil {
			return err
		}
	}
}

func checkOnce(ctx context.Context, b Conditional, key string) error {
	create := condition{"If-None-Match", func(content []byte) (Version, error) { return b.Create(ctx, key, content) }}
	version, err := create.check(ctx, b, key)
	if err != nil {
		return err
	}
	replace := condition{"If-Match", func(content []byte) (Version, error) { return b.Replace(ctx, key, version, content) }}
	_, err = replace.check(ctx, b, key)
	return err
}

// condition is a conditional write that must succeed exactly once.
type condition struct {
	header string
	write  func(content []byte) (Version, error)
}

// maxCheckBytes limits the object that a check reads back.
const maxCheckBytes = 4096

func (c condition) content(writer int) []byte { return fmt.Appendf(nil, "%s %d", c.header, writer) }

// check returns the version of the winner's object.
func (c condition) check(ctx context.Context, b Conditional, key string) (Version, error) {
	winner, version, err := c.compete()
	if err != nil {
		return "", err
	}
	// The losers may have been throttled, which says nothing about the condition.
	switch _, err := c.write(c.content(competingWriters + 1)); {
	case err == nil:
		return "", violation{fmt.Errorf("%w (it accepted a write whose %s did not hold)", ErrUnconditional, c.header)}
	case !errors.Is(err, ErrConflict):
		return "", fmt.Errorf("check %s: %w", c.header, err)
	}
	content, read, _, err := b.ReadAged(ctx, key, maxCheckBytes)
	switch {
	case errors.Is(err, ErrNotFound): // S3 may say so for a while after versioning is enabled
		return "", fmt.Errorf("%w: a read does not find the object that was just written", ErrIncompatible)
	case err == nil && !bytes.Equal(content, c.content(winner)):
		return "", violation{fmt.Errorf("%w: a read does not return the object that was just written", ErrIncompatible)}
	case err != nil:
		return "", fmt.Errorf("check %s: %w", c.header, err)
	case read == "" || version == "":
		return "", fmt.Errorf("%w (its responses have no ETag)", ErrUnconditional)
	}
	return read, nil
}

// compete lets writers write at once, and returns the only winner.
func (c condition) compete() (winner int, _ Version, _ error) {
	var writers sync.WaitGroup
	versions, failures := make([]Version, competingWriters), make([]error, competingWriters)
	for i := range competingWriters {
		writers.Go(func() { versions[i], failures[i] = c.write(c.content(i)) })
	}
	writers.Wait()
	var won int
	var unclear error
	for i, err := range failures {
		if err == nil {
			won, winner = won+1, i
		} else if !errors.Is(err, ErrConflict) && !errors.Is(unclear, ErrIncompatible) {
			unclear = err
		}
	}
	switch {
	case won > 1:
		return 0, "", violation{fmt.Errorf("%w (%d of %d writers won with the same %s)", ErrUnconditional, won, competingWriters, c.header)}
	case won == 1:
		return winner, versions[winner], nil
	case unclear != nil: // the winner's response may have been lost
		return 0, "", fmt.Errorf("check %s: %w", c.header, unclear)
	}
	// A store may reject all writes that overlap. It must accept a single one.
	version, err := c.write(c.content(competingWriters))
	if errors.Is(err, ErrConflict) {
		err = fmt.Errorf("%w (it rejects writes whose %s holds)", ErrUnconditional, c.header)
	}
	return competingWriters, version, err
}
