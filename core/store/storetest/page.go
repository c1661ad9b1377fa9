// Package storetest has what tests of several stores of streams need.
package storetest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"

	"ursula/core/store"
	"ursula/core/stream"
)

// ReadPage reads a page to its end and releases it. An error comes with the bytes before it. One is that the stream's digest
// is not that of its bytes.
func ReadPage(ctx context.Context, page *store.Page) (content []byte, err error) {
	defer page.Release()
	for ; err == nil; err = page.Advance(ctx) {
		content = append(content, bytes.Join(page.Parts, nil)...)
	}
	if err == io.EOF {
		err = audit(page, content)
	}
	return content, err
}

// audit compares a page that reaches the tail with the digest of the stream, if the page has all that it is of.
func audit(page *store.Page, content []byte) error {
	digest := page.Info.Digest
	if digest == nil || !page.AtTail || digest.From < page.From {
		return nil
	}
	own := content[digest.From-page.From:]
	if page.Info.JSON {
		own = stream.AppendLines(nil, own)
	}
	if sum := sha256.Sum256(own); sum != digest.Sum() {
		return fmt.Errorf("%d bytes from %d on have digest %x, and the stream %x", len(own), digest.From, sum, digest.Sum())
	}
	return nil
}
