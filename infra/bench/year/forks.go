package main

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/sync/errgroup"

	"ursula/infra/bench"
)

const (
	forkClients = 200
	sampled     = 10 // a sample has one of this many forks
)

// family is a set of templates and their forks. A stream's content follows from its number, so no
// step needs a record of an earlier one.
type family struct {
	root           string // URL path of the bucket
	sources, forks int
}

func sourcePath(i int) string    { return fmt.Sprintf("templates/%d", i) }
func sourceContent(i int) string { return fmt.Sprintf("You are assistant %d.\n", i) }
func forkContent(i int) string   { return fmt.Sprintf("Question %d?\n", i) }

// forkPath scatters the names, as random IDs would.
func forkPath(i int) string { return fmt.Sprintf("chats/%016x", uint64(i)*0x9e3779b97f4a7c15) }

func runForks(t bench.Target, args []string) error {
	flags := flag.NewFlagSet("forks", flag.ExitOnError)
	step := flags.String("step", "", "create, read, sample, delete-sources, delete or released")
	var f family
	flags.IntVar(&f.sources, "sources", 1, "number of sources")
	flags.IntVar(&f.forks, "forks", 10_000, "number of forks")
	_ = flags.Parse(args) // it exits on errors
	first, _, _ := strings.Cut(t.URL, ",")
	root, err := url.Parse(first)
	if err != nil {
		return err
	}
	f.root = root.Path
	switch *step {
	case "create":
		if err := forEach(t, f.sources, createSource); err != nil {
			return err
		}
		return forEach(t, f.forks, f.create)
	case "read":
		return forEach(t, f.forks, f.read)
	case "sample":
		return forEach(t, f.forks/sampled, func(c *client, i int) error { return f.read(c, i*sampled) })
	case "delete-sources":
		return forEach(t, f.sources, func(c *client, i int) error { return remove(c, sourcePath(i)) })
	case "delete":
		return forEach(t, f.forks, func(c *client, i int) error { return remove(c, forkPath(i)) })
	case "released":
		return forEach(t, f.sources, released)
	}
	return fmt.Errorf("unknown step %q", *step)
}

// forEach calls do with each number below count, from several clients.
func forEach(t bench.Target, count int, do func(*client, int) error) error {
	var all errgroup.Group
	for first := range forkClients {
		all.Go(func() error {
			c := newClient(t, first)
			defer c.close()
			for i := first; i < count; i += forkClients {
				if err := do(c, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return all.Wait()
}

func createSource(c *client, i int) error {
	_, _, err := c.do("PUT", sourcePath(i), plainText, sourceContent(i))
	return err
}

func (f family) create(c *client, i int) error {
	headers := fmt.Sprintf("%sStream-Forked-From: %s/%s\r\n", plainText, f.root, sourcePath(i%f.sources))
	_, _, err := c.do("PUT", forkPath(i), headers, forkContent(i))
	return err
}

func (f family) read(c *client, i int) error {
	_, content, err := c.do("GET", forkPath(i)+"?offset=-1", "", "")
	if want := sourceContent(i%f.sources) + forkContent(i); err == nil && string(content) != want {
		return fmt.Errorf("%s has %q instead of %q", forkPath(i), content, want)
	}
	return err
}

// remove accepts a stream that is gone already, because the client may repeat a deletion whose
// response was lost.
func remove(c *client, path string) error {
	r, _, err := c.do("DELETE", path, "", "")
	if r != nil && (r.StatusCode == http.StatusNotFound || r.StatusCode == http.StatusGone) {
		return nil
	}
	return err
}

// released fails unless a deleted source has been removed. It answers 410 while it has a reference.
func released(c *client, i int) error {
	r, _, err := c.do("GET", sourcePath(i), "", "")
	if r != nil && r.StatusCode == http.StatusNotFound {
		return nil
	}
	return errors.Join(fmt.Errorf("%s is still stored", sourcePath(i)), err)
}
