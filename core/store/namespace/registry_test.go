package namespace_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"pgregory.net/rapid"

	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/integration/lib/testtier/property"
)

const bucket = "docs"

// history is what clients asked for, and what they were told.
type history []porcupine.Operation

// request is a client's. path is "" if it is about the bucket.
type request struct {
	delete bool
	path   string
	more   bool // raises the bucket's limit of streams by one
}

// limit is what a client is told that raised it.
type limit namespace.Number

func (l limit) Error() string { return fmt.Sprint("max_streams is ", int64(l)) }

func (r request) raise(t *task) error {
	now, err := namespace.Registry{Cluster: t}.Change(context.Background(), bucket, func(s namespace.Settings) (namespace.Settings, error) {
		s.MaxStreams++
		return s, nil
	})
	if err != nil {
		return err
	}
	return limit(now.MaxStreams)
}

func (r request) do(t *task) error {
	registry, name := namespace.Registry{Cluster: t}, stream.Name(bucket+"/"+r.path)
	switch {
	case r.more:
		return r.raise(t)
	case r.path == "" && r.delete:
		return registry.Delete(context.Background(), bucket)
	case r.path == "":
		return registry.Create(context.Background(), bucket, namespace.Settings{})
	case r.delete:
		result, err := t.propose(stream.Command{Op: stream.OpDelete, Name: name})
		return errors.Join(err, result.Err)
	}
	for {
		result, err := t.propose(stream.Command{Op: stream.OpCreate, Name: name, Expiry: stream.Forever()})
		if !errors.Is(result.Err, stream.ErrNoBucket) {
			return errors.Join(err, result.Err)
		}
		if err := registry.Open(context.Background(), name); err != nil {
			return err
		}
	}
}

// state is the bucket's.
type state struct {
	paths string // "" without the bucket, or its name and the paths of its streams
	limit limit
}

// step returns what a request tells the client in a state: the state after it, and the error.
func (r request) step(s state) (after state, err error) {
	if r.more && s.paths != "" {
		s.limit++
		return s, s.limit
	}
	paths, err := r.stepPaths(s.paths)
	if paths == "" {
		return state{}, err
	}
	return state{paths, s.limit}, err
}

func (r request) stepPaths(s string) (after string, err error) {
	here := strings.Contains(s, " "+r.path+" ")
	switch {
	case r.more, r.path == "" && r.delete && s == "", r.path != "" && !r.delete && s == "":
		return s, stream.ErrNoBucket
	case r.path == "" && r.delete && s != bucket+" ":
		return s, stream.ErrBucketNotEmpty
	case r.path == "" && r.delete:
		return "", nil
	case r.path == "" && s != "":
		return s, namespace.ErrExists
	case r.path == "":
		return bucket + " ", nil
	case r.delete && !here:
		return s, stream.ErrNotFound
	case r.delete:
		return strings.Replace(s, " "+r.path+" ", " ", 1), nil
	case here:
		return s, nil
	}
	paths := append(strings.Fields(s)[1:], r.path)
	slices.Sort(paths)
	return bucket + " " + strings.Join(paths, " ") + " ", nil
}

func model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return state{} },
		Step: func(s, input, output any) (bool, any) {
			next, want := input.(request).step(s.(state))
			return output == errLost || output == want, next
		},
		DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v: %v", input, output) },
	}
}

// outcome is what the client is told, errLost if it cannot know.
func outcome(err error) error {
	for _, known := range []error{stream.ErrNoBucket, stream.ErrBucketNotEmpty, namespace.ErrExists, stream.ErrNotFound} {
		if errors.Is(err, known) {
			return known
		}
	}
	if now, ok := errors.AsType[limit](err); ok {
		return now
	}
	if err != nil {
		return errLost
	}
	return nil
}

func (w *world) send(r request) {
	w.begin(func(t *task) {
		w.past = append(w.past, porcupine.Operation{Input: r, Output: errLost, Call: int64(len(w.past)), Return: 1 << 40})
		at := len(w.past) - 1
		told := outcome(r.do(t))
		if told != errLost {
			w.past[at].Output = told
			w.past = append(w.past, porcupine.Operation{})
			w.past[at].Return = int64(len(w.past) - 1)
		}
	})
}

// Buckets and streams come and go as if one thing happened after the other, whatever nodes do at
// the same time, lose or leave undone, and whichever groups split. So no stream is made in a
// deleted bucket, and none is lost by a deletion.
func TestBucketsAreLinearizable(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		requests := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) request {
			if rapid.IntRange(0, 5).Draw(t, "more") == 0 {
				return request{more: true}
			}
			return request{delete: rapid.Bool().Draw(t, "delete"), path: rapid.SampledFrom([]string{"", "", "", "a", "b"}).Draw(t, "path")}
		}), 5, 25).Draw(t, "requests")
		for _, r := range requests {
			w.send(r)
			if rapid.IntRange(0, 9).Draw(t, "split") == 0 {
				w.split(rapid.IntRange(1, len(w.groups)-1).Draw(t, "group"), rapid.Bool().Draw(t, "all"))
			}
			for range rapid.IntRange(0, 20).Draw(t, "steps") {
				if len(w.tasks)+len(w.late) > 0 {
					w.step()
				}
			}
		}
		w.finish()
		w.checkHistory()
	})
}

// Two deletions that take their steps in turn must not undo each other's mark until they give up.
func TestConcurrentDeletionsDoNotHinderEachOther(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		var results []error
		run := func(requests ...request) {
			for _, r := range requests {
				w.begin(func(t *task) {
					err := r.do(t)
					results = append(results, err)
				})
			}
			for steps := rapid.IntRange(1, 5).Draw(t, "head start"); len(w.tasks) > 0; steps = 1 {
				next, goesOn := w.tasks[0], true
				for ; steps > 0 && goesOn; steps-- {
					next.turn <- fates
					goesOn = <-next.waits
				}
				if w.tasks = w.tasks[1:]; goesOn {
					w.tasks = append(w.tasks, next)
				}
			}
		}
		run(request{})
		run(request{delete: true}, request{delete: true})
		for _, err := range results {
			if err != nil && !errors.Is(err, stream.ErrNoBucket) {
				t.Fatalf("the answers to a creation and two deletions are %v", results)
			}
		}
	})
}

func (w *world) checkHistory() {
	past := slices.DeleteFunc(slices.Clone(w.past), func(o porcupine.Operation) bool { return o.Input == nil })
	result, info := porcupine.CheckOperationsVerbose(model(), past, time.Minute)
	if result == porcupine.Illegal {
		w.t.Fatalf("no order explains the answers: %v\n%v", past, info.PartialLinearizationsOperations())
	}
	_, err := w.groups[0].Metadata("bucket/" + bucket)
	if left := w.streamsOf(bucket); err == 0 && len(left) > 0 {
		w.t.Fatalf("the deleted bucket has %q", left)
	}
}
