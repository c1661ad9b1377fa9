package tokencmd

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/base/textfile"
	"ursula/core/httpapi/access/tokenfile"
)

// newFlags describe a new token.
type newFlags struct {
	file, subject string
	groups        []string
	lifetime      time.Duration
}

func newNew() *cobra.Command {
	var f newFlags
	cmd := &cobra.Command{
		Use:   "new",
		Short: "Print a new token, and add its hash to the file of --auth-tokens",
		Long: `Print a new random token, and add an entry with its hash to the file of --auth-tokens. Servers read the file
again when it changes. The token itself is stored nowhere. To revoke it, delete its entry.`,
		Args: usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.file, "file", "", "`file` with the hashes of tokens; created if it does not exist")
	flags.StringVar(&f.subject, "subject", "", "name of the client, for the policy file and the log")
	flags.StringSliceVar(&f.groups, "groups", nil, "groups of the client, for the policy file")
	flags.Var(quantity.DurationFlag(&f.lifetime, 0), "for", "how long the token is valid; 0: until its entry is deleted")
	return cmd
}

func (f *newFlags) run(cmd *cobra.Command) error {
	if f.file == "" || f.subject == "" || f.lifetime < 0 {
		return usage.Errorf("--file and --subject are needed, and --for is no negative time")
	}
	entry := tokenfile.Entry{Subject: f.subject, Groups: f.groups}
	if f.lifetime > 0 {
		entry.Expires = time.Now().Add(f.lifetime)
	}
	token, hash := tokenfile.New()
	entry.SHA256 = hash
	text, err := entry.TOML()
	if err != nil {
		return usage.Wrap(err)
	}
	if err := appendTo(f.file, text); err != nil {
		return err
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), token)
	return err
}

// appendTo adds text to a file in one write, so that a server reads all or nothing of it.
// It keeps the encoding of the file, and refuses a file that servers would not load.
func appendTo(path string, text []byte) error {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > 0 { // /dev/stdout cannot be read
		existing, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		text = textfile.EncodeLike(existing, text)
		if _, err := tokenfile.Parse(slices.Concat(existing, text)); err != nil {
			return fmt.Errorf("no token was added to %s: %w", path, err)
		}
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	return errors.Join(err, file.Close())
}
