package streamappend

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

func TestARewoundRequestNeverEndsAndLosesNoInput(t *testing.T) {
	in, pipe := io.Pipe()
	input := newRecorder(in)
	body := &attempt{in: input.open()}
	request := make(chan error)
	go func() {
		_, err := io.ReadAll(body)
		request <- err
	}()
	fmt.Fprint(pipe, "before ")
	ended, all := body.stop(), input.openLast() // while the request may be waiting for input
	go func() {
		fmt.Fprint(pipe, "after")
		pipe.Close()
	}()
	if got, err := io.ReadAll(all); string(got) != "before after" || err != nil || ended {
		t.Errorf("%q, %v, ended: %v", got, err, ended)
	}
	if err := <-request; !errors.Is(err, errReplaced) {
		t.Errorf("the request's body ended with %v", err)
	}
}

func TestJSONBodyIgnoresWhiteSpaceAndHidesNoMistake(t *testing.T) {
	for text, want := range map[string]string{
		"[\n 1,\n 2\n]\n[\n 3\n]\n": "[1,2,3]",
		"\n {\n}\n\t[\n[1]\n]":      "[{\n},[1]]",
		"[\n] [\n]":                 "",
		"[]\n{}\n[\n 1\n]":          "[{},1]",
		"[]\n[1]\n":                 "[[],[1]]",
		" \n":                       "",
		"{\"a\":1,\n\"a\":2} [\n3]": "[{\"a\":1,\n\"a\":2},3]",
	} {
		if got, err := JSONBody([]byte(text)); err != nil || string(got) != want {
			t.Errorf("%q gives %q, %v; want %q", text, got, err, want)
		}
	}
	for _, invalid := range []string{"[", "[ ", "]", "[]]", "[,]", "[1,]", "[1,", "[[", "{", "[}", "[],", "1 2", "1]", "[] 1", "2030-01-31", `"`, "\x00"} {
		if got, _ := JSONBody([]byte(invalid)); string(got) != invalid {
			t.Errorf("%q gives %q, which the server would not refuse", invalid, got)
		}
	}
}

func TestAMessageThatIsTooLongIsRefused(t *testing.T) {
	testtier.Large(t)
	var last error
	for _, last = range jsonValues(io.MultiReader(strings.NewReader(`["`), letters{})) {
	}
	if last == nil || !strings.Contains(last.Error(), "32 MiB") {
		t.Errorf("got %v", last)
	}
}

type letters struct{}

func (letters) Read(p []byte) (int, error) {
	return copy(p, bytes.Repeat([]byte("a"), len(p))), nil
}

func TestALongLineIsOneValue(t *testing.T) {
	for text, valid := range map[string]bool{
		`{"a":[1,2],"b":"\",]"}`: true, `[1,2] `: true, `"\\"`: true,
		`1,2`: false, `1],[2`: false, `[1],[2]`: false, `{"a":`: false, `"\\",1`: false, "\x00": false,
	} {
		var long longLine
		err := long.add([]byte(text))
		if err == nil {
			_, err = long.end()
		}
		if (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestARecorderKeepsInAFileWhatExceedsItsMemory(t *testing.T) {
	text := strings.Repeat("0123456", chunkBytes/2)
	for dir, replayable := range map[string]bool{t.TempDir(): true, "/dev/null": false} {
		t.Setenv("TMPDIR", dir)
		input := &recorder{in: strings.NewReader(text), kept: spool{memory: 2 * chunkBytes}}
		if got, err := io.ReadAll(input.open()); string(got) != text || len(input.kept.chunks) > 2 {
			t.Errorf("in %s, the first reader got %d bytes: %v", dir, len(got), err)
		}
		got, err := io.ReadAll(input.open())
		if (string(got) == text) != replayable || (err == nil) != replayable || input.broken.Load() == replayable {
			t.Errorf("in %s, the second reader got %d bytes: %v", dir, len(got), err)
		}
	}
}
