package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"ursula/core/base/textfile/textfiletest"
)

func TestEveryEncodingGivesTheSameText(t *testing.T) {
	for _, want := range []string{
		"", "\n", "a", "# comment\nkey = \"é😀\"\n\nlast", "ключ\nvalue\n", "# ひとつだけあいうえお\nかきくけこさしすせそ上\n", "a\rb\nmid\uFEFFline\n",
		strings.Repeat("x", pieceSize-1) + "\nnext\n", strings.Repeat("x", pieceSize-2) + "😀" + strings.Repeat("日", pieceSize),
	} {
		for name, raw := range textfiletest.Variants(want) {
			if got, err := Decode(raw); err != nil || string(got) != want {
				t.Errorf("%s: Decode = %.40q, %v; want %.40q", name, got, err, want)
			}
			if got, err := io.ReadAll(NewReader(bytes.NewReader(raw))); err != nil || string(got) != want {
				t.Errorf("%s: the reader gives %.40q, %v; want %.40q", name, got, err, want)
			}
		}
	}
}

func TestReaderAcceptsInputOfAnyChunkSize(t *testing.T) {
	const want = "{\"a\":\"😀\"}\n[1,2]\n"
	for name, raw := range textfiletest.Variants(want) {
		if err := iotest.TestReader(NewReader(iotest.OneByteReader(bytes.NewReader(raw))), []byte(want)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestReaderReturnsALineWithoutWaitingForMore(t *testing.T) {
	for name, raw := range textfiletest.Variants("1\n") {
		in, out := io.Pipe()
		go out.Write(raw)
		if line, err := bufio.NewReader(NewReader(in)).ReadString('\n'); err != nil || line != "1\n" {
			t.Errorf("%s: %q, %v", name, line, err)
		}
		out.Close()
	}
}

func TestReaderReportsAFailureOfItsSource(t *testing.T) {
	got, err := io.ReadAll(NewReader(iotest.TimeoutReader(strings.NewReader("ab"))))
	if string(got) != "ab" || !errors.Is(err, iotest.ErrTimeout) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestConcatenatedFiles(t *testing.T) {
	for name, raw := range textfiletest.Variants("# comment\nkey\n") {
		if got, err := Decode(slices.Concat(raw, raw)); err != nil || string(got) != "# comment\nkey\n# comment\nkey\n" {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestReplacementCharacterAndCRLineEndings(t *testing.T) {
	for raw, want := range map[string]string{"\uFFFD\n": "\uFFFD\n", "a\rb\r": "a\nb\n"} {
		if got, err := Decode([]byte(raw)); err != nil || string(got) != want {
			t.Errorf("Decode(%q) = %q, %v; want %q", raw, got, err, want)
		}
	}
}

func TestDamagedTextIsRefused(t *testing.T) {
	for raw, want := range map[string]string{
		"a\ncaf\xe9\n":                        "line 2, column 4: the byte 0xE9 is not UTF-8",
		"\uFEFFcaf\xe9\n":                     "line 1, column 4: the byte 0xE9 is not UTF-8",
		"\uFEFF\xef\n":                        "line 1, column 1: the byte 0xEF is not UTF-8",
		strings.Repeat("x", 100_000) + "\xff": "line 1, column 100001: the byte 0xFF",
		"\xff\xfea\x00\n\x00b":                "line 2, column 1: the UTF-16 is damaged",
		"\xff\xfe\x00\xd8a\x00":               "line 1, column 1: the UTF-16 is damaged",
		"\xff\xfea\x00\x00\xd8":               "line 1, column 2: the UTF-16 is damaged",
		"\xff\xfea\x00\n\x00\xfe\xff\x00a":    "line 2, column 1: the UTF-16 is damaged",
		"a\x00\n\x00":                         "line 1, column 2: a NUL byte, as in binary data or in UTF-16 without a byte order mark",
		"\x00a\x00\n":                         "line 1, column 1: a NUL byte",
		"\xff\xfe\x00\x00a\x00\x00\x00":       "line 1, column 1: a NUL byte", // UTF-32
		"first\n\xff\xfea\x00\n\x00":          "line 2, column 1: the byte 0xFF",
	} {
		if got, err := Decode([]byte(raw)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Decode(%.40q) = %.40q, %v; want an error with %q", raw, got, err, want)
		}
		if got, err := io.ReadAll(NewReader(strings.NewReader(raw))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("reading %.40q gives %.40q, %v; want an error with %q", raw, got, err, want)
		}
	}
}

func TestReaderReturnsTheLinesBeforeAnInvalidOne(t *testing.T) {
	if got, err := io.ReadAll(NewReader(strings.NewReader("1\n2\n3\xff\n4\n"))); string(got) != "1\n2\n" || err == nil {
		t.Errorf("%q, %v", got, err)
	}
}

func TestEncodeLike(t *testing.T) {
	whole := textfiletest.Variants("first\nsécond 😀\n")
	for name, raw := range textfiletest.Variants("first\n") {
		if got := slices.Concat(raw, EncodeLike(raw, []byte("sécond 😀\n"))); !bytes.Equal(got, whole[name]) {
			t.Errorf("%s: %q, want %q", name, got, whole[name])
		}
	}
}
