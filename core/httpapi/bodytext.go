package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"unicode/utf8"

	"ursula/core/base/textfile"
)

// decodeText converts the body to UTF-8 without a byte order mark, as package textfile does for the
// files that such bodies come from. If the body is not text, the error wraps invalid.
//
// It is for JSON that the server interprets, in which encoding/json would silently replace invalid
// bytes. The data of streams is never converted.
func (b *body) decodeText(ctx context.Context, invalid error) error {
	if utf8.Valid(b.data) && bytes.IndexByte(b.data, 0) < 0 && !bytes.HasPrefix(b.data, []byte(textfile.BOM)) {
		return nil
	}
	// Two bytes of UTF-16 take up to three in UTF-8, and ReadFrom needs spare capacity.
	buffer, err := b.conversionBuffer(ctx, len(b.data)*3/2+bytes.MinRead, 0)
	if err != nil {
		return err
	}
	text := bytes.NewBuffer(buffer)
	if _, err := text.ReadFrom(textfile.NewReader(bytes.NewReader(b.data))); err != nil {
		return fmt.Errorf("%w: %w", invalid, err)
	}
	b.replace(ctx, text.Bytes())
	return nil
}
