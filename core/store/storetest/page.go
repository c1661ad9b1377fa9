// Package storetest has helpers for testing implementations of package store.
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

// ReadPage reads and releases a page, and verifies the stream's digest. After an error it returns
// the bytes read so far.
func ReadPage(ctx context.Context, page *store.Page) (content []byte, err error) {
	defer page.Release()
	for ; err == nil; err = page.Advance(ctx) {
		content = append(content, bytes.Join(page.Parts, nil)...)
	}
	if err == io.EOF {
		err = checkDigest(page, content)
	}
	return content, err
}

// checkDigest verifies the stream's digest, if the page has all bytes that the digest covers.
func checkDigest(page *store.Page, content []byte) error {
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
