// Package confirm makes a destructive command name its target and ask before it acts.
// It asks only on a terminal, so scripts run unchanged.
package confirm

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"ursula/core/base/controls"
)

const flagName = "yes"

// maxAnswer limits the length of the line that Ask reads.
const maxAnswer = 1024

// AddFlag adds --yes to a command that calls Ask.
func AddFlag(cmd *cobra.Command) {
	cmd.Flags().Bool(flagName, false, "do not ask for confirmation on a terminal")
}

// Ask prints an action and its target, such as "Deleting backup b at URL", to standard
// error. If standard input is a terminal and --yes is absent, it then waits for "y" or
// "yes". Any other answer, the end of input and an interrupt are errors; the caller must
// not have changed anything yet.
func Ask(cmd *cobra.Command, format string, args ...any) error {
	out := cmd.ErrOrStderr()
	fmt.Fprintln(out, controls.Escape(fmt.Sprintf(format, args...)))
	if yes, _ := cmd.Flags().GetBool(flagName); yes || !isTerminal(cmd.InOrStdin()) {
		return nil
	}
	fmt.Fprint(out, "Continue? [y/N] ")
	answers := make(chan string, 1)
	// A read from a terminal cannot be cancelled.
	go func() { answers <- readLine(cmd.InOrStdin()) }()
	select {
	case answer := <-answers:
		if answer = strings.ToLower(strings.TrimSpace(answer)); answer == "y" || answer == "yes" {
			return nil
		}
	case <-cmd.Context().Done():
		fmt.Fprintln(out)
	}
	return fmt.Errorf("%s was not confirmed; nothing was changed", cmd.CommandPath())
}

func isTerminal(in io.Reader) bool {
	file, ok := in.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// readLine does not read ahead, so a later question gets the next line. It returns "" for
// a line that is unterminated or too long.
func readLine(in io.Reader) string {
	var line []byte
	for b := make([]byte, 1); len(line) < maxAnswer; line = append(line, b[0]) {
		if _, err := io.ReadFull(in, b); err != nil {
			break
		}
		if b[0] == '\n' {
			return string(line)
		}
	}
	return ""
}
