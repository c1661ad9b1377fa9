package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// contentCoding reports whether a request body is compressed by gzip. Other encodings are
// errors.
func contentCoding(head http.Header) (isGzip bool, err error) {
	codings := head["Content-Encoding"]
	if len(codings) == 0 {
		return false, nil
	}
	coding := strings.Join(codings, ", ")
	switch strings.ToLower(strings.TrimSpace(coding)) {
	case "", "identity":
		return false, nil
	case "gzip", "x-gzip":
		return true, nil
	}
	return false, fmt.Errorf("%w: Content-Encoding %.40q, want gzip or none", errCoding, coding)
}

// gunzip decompresses the data, up to most bytes.
func (b *body) gunzip(ctx context.Context, most int64) error {
	compressed := *b
	defer compressed.release(true)
	*b = *b.h.newBody()
	b.appends = compressed.appends
	source, err := gzip.NewReader(bytes.NewReader(compressed.data))
	if err != nil {
		return fmt.Errorf("%w: %w", errGzip, err)
	}
	if err = b.readFrom(ctx, source, -1, most); errors.Is(err, errBodyBroken) {
		return fmt.Errorf("%w: %v", errGzip, err)
	}
	return err
}
