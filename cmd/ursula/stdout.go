package main

import (
	"fmt"
	"io"
	"sync/atomic"
)

// checkedOutput remembers the first error of standard output, so that a command fails even if it
// prints without checking.
type checkedOutput struct {
	out   io.Writer
	first atomic.Pointer[error]
}

func (c *checkedOutput) Write(p []byte) (int, error) {
	n, err := c.out.Write(p)
	if err != nil {
		c.first.CompareAndSwap(nil, new(fmt.Errorf("the output is incomplete: %w", err)))
	}
	return n, err
}

func (c *checkedOutput) err() error {
	if first := c.first.Load(); first != nil {
		return *first
	}
	return nil
}
