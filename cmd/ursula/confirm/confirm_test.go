package confirm_test

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/confirm/confirmtest"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func ask(ctx context.Context, in io.Reader, target string, args ...string) (stderr string, err error) {
	cmd := &cobra.Command{Use: "delete", SilenceErrors: true, SilenceUsage: true}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return confirm.Ask(cmd, "Deleting %s", target) }
	confirm.AddFlag(cmd)
	var out strings.Builder
	cmd.SetIn(in)
	cmd.SetErr(&out)
	cmd.SetArgs(append([]string{}, args...))
	err = cmd.ExecuteContext(ctx)
	return out.String(), err
}

func TestOnlyYesConfirmsOnATerminal(t *testing.T) {
	for typed, confirmed := range map[string]bool{
		"y\n": true, " YES \n": true, "\n": false, "n\n": false, "yesterday\n": false, "\x04": false, "y\x04\x04": false,
	} {
		out, err := ask(t.Context(), confirmtest.Terminal(t, typed), "a")
		if (err == nil) != confirmed || out != "Deleting a\nContinue? [y/N] " {
			t.Errorf("typed %q: printed %q, error %v", typed, out, err)
		}
	}
}

func TestScriptsAndYesAreNotAsked(t *testing.T) {
	null, err := os.Open(os.DevNull) // a character device, but not a terminal
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	for _, c := range []struct {
		in   io.Reader
		args []string
	}{{null, nil}, {strings.NewReader("n\n"), nil}, {confirmtest.Terminal(t, "n\n"), []string{"--yes"}}} {
		if out, err := ask(t.Context(), c.in, "a", c.args...); err != nil || out != "Deleting a\n" {
			t.Errorf("%T %v: printed %q, error %v", c.in, c.args, out, err)
		}
	}
}

func TestInterruptDeclines(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := ask(ctx, confirmtest.Terminal(t, ""), "a"); err == nil {
		t.Error("an interrupt confirmed the action")
	}
}

func TestControlCharactersAreEscaped(t *testing.T) {
	if out, _ := ask(t.Context(), strings.NewReader(""), "é\x1b[2K\r"); out != `Deleting é\x1b[2K\r`+"\n" {
		t.Errorf("printed %q", out)
	}
}
