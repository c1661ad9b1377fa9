package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"ursula/infra/bench"
)

const readers = 32

// verify compares streams with lines of a path and a SHA-256.
func verify(t bench.Target, in io.Reader) error {
	text, err := io.ReadAll(in)
	if err != nil {
		return err
	}
	lines := slices.Collect(strings.Lines(string(text)))
	if len(lines) == 0 {
		return errors.New("there are no streams to verify")
	}
	var all errgroup.Group
	for first := range readers {
		all.Go(func() error {
			c := newClient(t, first)
			defer c.close()
			for i := first; i < len(lines); i += readers {
				path, want, _ := strings.Cut(strings.TrimSpace(lines[i]), " ")
				got, err := digest(c, path)
				if err != nil {
					return err
				}
				if got != want {
					return fmt.Errorf("%s differs from what was acknowledged", path)
				}
			}
			return nil
		})
	}
	return all.Wait()
}

func digest(c *client, path string) (string, error) {
	sum := sha256.New()
	for offset := "-1"; ; {
		r, content, err := c.do("GET", path+"?offset="+offset, "", "")
		if err != nil {
			return "", err
		}
		sum.Write(content)
		if r.Header.Get("Stream-Up-To-Date") == "true" {
			return fmt.Sprintf("%x", sum.Sum(nil)), nil
		}
		offset = r.Header.Get("Stream-Next-Offset")
	}
}
