package textfile_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"unicode/utf8"

	"ursula/core/base/textfile"
)

func TestAbbreviateError(t *testing.T) {
	for _, err := range []error{nil, io.EOF, errors.Join(io.EOF, io.EOF)} {
		if got := textfile.AbbreviateError(err); got != err {
			t.Errorf("%v has become %v", err, got)
		}
	}
	long := textfile.AbbreviateError(fmt.Errorf("key: %q is wrong\nnext: %w", strings.Repeat("é", 5000), io.EOF))
	text := long.Error()
	keepsBothEnds := strings.HasPrefix(text, `key: "é`) && strings.HasSuffix(text, "é\" is wrong\nnext: EOF")
	if len(text) > 1000 || !keepsBothEnds || !utf8.ValidString(text) || !errors.Is(long, io.EOF) {
		t.Errorf("%d bytes: %.2000s", len(text), text)
	}
	if got := textfile.Abbreviate(strings.Repeat("a\n", 5000)); strings.Count(got, "\n") != 200 {
		t.Errorf("%d lines", strings.Count(got, "\n"))
	}
}
