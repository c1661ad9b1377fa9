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
	body := &recorder{in: in}
	request := make(chan error)
	go func() {
		_, err := io.ReadAll(body)
		request <- err
	}()
	fmt.Fprint(pipe, "before ")
	all, ended := body.rewind() // while the request may be waiting for input
	go func() {
		fmt.Fprint(pipe, "after")
		pipe.Close()
	}()
	if got, err := io.ReadAll(all); string(got) != "before after" || err != nil || ended {
		t.Errorf("%q, %v, ended: %v", got, err, ended)
	}
	if err := <-request; !errors.Is(err, errRewound) {
		t.Errorf("the request's body ended with %v", err)
	}
}

func TestAMessageThatIsTooLongIsRefused(t *testing.T) {
	testtier.Large(t)
	for _, read := range []func(io.Reader) items{jsonLines, jsonValues} {
		var last error
		for _, last = range read(io.MultiReader(strings.NewReader(`["`), letters{})) {
		}
		if last == nil || !strings.Contains(last.Error(), "32 MiB") {
			t.Errorf("got %v", last)
		}
	}
}

type letters struct{}

func (letters) Read(p []byte) (int, error) {
	return copy(p, bytes.Repeat([]byte("a"), len(p))), nil
}
