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
		"", "\n", "a", "# comment\nkey = \"é😀\uFFFD\"\n\nlast", "ключ\nvalue\n", "# ひとつだけあいうえお\nかきくけこさしすせそ上\n", "a\rb\nmid\uFEFFline\n",
		strings.Repeat("x", bufferSize-1) + "\nnext\n",
	} {
		for name, raw := range textfiletest.Variants(want) {
			if got, err := Decode(raw); err != nil || string(got) != want {
				t.Errorf("%s: Decode = %.40q, %v; want %.40q", name, got, err, want)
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
	got, err := io.ReadAll(NewReader(iotest.TimeoutReader(strings.NewReader("abc"))))
	if string(got) != "abc" || !errors.Is(err, iotest.ErrTimeout) {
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

func TestOtherBytes(t *testing.T) {
	for raw, want := range map[string]string{"caf\xe9\n": "caf\xe9\n", "a\rb\r": "a\nb\n"} {
		if got, err := Decode([]byte(raw)); err != nil || string(got) != want {
			t.Errorf("Decode(%q) = %q, %v; want %q", raw, got, err, want)
		}
	}
}

func TestDamagedTextIsRefused(t *testing.T) {
	for raw, want := range map[string]string{
		"\xff\xfea\x00\n\x00b":             "line 2 is not valid UTF-16: the text ends",
		"\xff\xfe\x00\xd8a\x00":            "surrogate",
		"\xff\xfea\x00\x00\xd8":            "surrogate",
		"\xff\xfea\x00\n\x00\xfe\xff\x00a": "byte order changes",
		"\xff\xfe\x00\x00a\x00\x00\x00":    "UTF-32",
		"first\n\xff\xfea\x00\n\x00":       "line 2 has a NUL byte",
		"\xff\xfea\x00\n\x00# comment\n":   "mixes UTF-16",
	} {
		if got, err := Decode([]byte(raw)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Decode(%q) = %q, %v; want an error with %q", raw, got, err, want)
		}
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
