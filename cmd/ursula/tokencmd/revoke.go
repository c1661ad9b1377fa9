package tokencmd

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/textfile"
	"ursula/core/httpapi/access/tokenfile"
)

// idDigits is how many digits of a token's hash are its id.
const idDigits = 12

// listedToken is an entry of the token file.
type listedToken struct {
	ID      string    `json:"id"`
	Subject string    `json:"subject"`
	Groups  []string  `json:"groups,omitempty"`
	Expires time.Time `json:"expires,omitzero"`
}

func readTokens(path string) ([]tokenfile.Entry, error) {
	if path == "" {
		return nil, usage.Errorf("--file is needed")
	}
	raw, err := textfile.ReadRaw(path)
	if err != nil {
		return nil, err
	}
	tokens, err := tokenfile.Parse(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return tokens.Entries(), nil
}

func newList() *cobra.Command {
	var file string
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the tokens in the file of --auth-tokens", Args: usage.Args(cobra.NoArgs)}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		entries, err := readTokens(file)
		if err != nil {
			return err
		}
		var all []listedToken
		for _, e := range entries {
			all = append(all, listedToken{e.SHA256[:idDigits], e.Subject, e.Groups, e.Expires})
		}
		return listing.Print(cmd, all, "ID\tSUBJECT\tGROUPS\tEXPIRES", func(t listedToken) []string {
			return []string{t.ID, t.Subject, cmp.Or(strings.Join(t.Groups, ","), "-"), expiry(t.Expires)}
		})
	}
	cmd.Flags().StringVar(&file, "file", "", "`file` with the hashes of tokens")
	listing.AddFlag(cmd)
	return cmd
}

func expiry(at time.Time) string {
	switch {
	case at.IsZero():
		return "never"
	case time.Now().After(at):
		return at.UTC().Format(time.RFC3339) + " (expired)"
	}
	return at.UTC().Format(time.RFC3339)
}

func newRevoke() *cobra.Command {
	var file, subject string
	cmd := &cobra.Command{
		Use:   "revoke [ID]",
		Short: "Delete a token, or all tokens of a subject, from the file of --auth-tokens",
		Long: `Delete a token, or all tokens of --subject, from the file of --auth-tokens. 'ursula token list' prints the IDs.
Servers reload the file when it changes, and end the token's live reads. Each server needs the new file.`,
		Args: usage.Args(cobra.MaximumNArgs(1)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id := strings.ToLower(strings.Join(args, ""))
		if (subject == "") == (len(args) == 0) || subject == "" && (len(id) < idDigits || strings.Trim(id, "0123456789abcdef") != "") {
			return usage.Errorf("give either --subject or an id of %d hexadecimal digits, as 'ursula token list' prints it", idDigits)
		}
		return revoke(cmd, file, func(e tokenfile.Entry) bool {
			return e.Subject == subject || id != "" && strings.HasPrefix(e.SHA256, id)
		})
	}
	cmd.Flags().StringVar(&file, "file", "", "`file` with the hashes of tokens")
	cmd.Flags().StringVar(&subject, "subject", "", "revoke all tokens of this client")
	confirm.AddFlag(cmd)
	return cmd
}

func revoke(cmd *cobra.Command, path string, chosen func(tokenfile.Entry) bool) error {
	entries, err := readTokens(path)
	if err != nil {
		return err
	}
	var names, hashes []string
	for _, e := range entries {
		if chosen(e) {
			names, hashes = append(names, fmt.Sprintf("%s of %q", e.SHA256[:idDigits], e.Subject)), append(hashes, e.SHA256)
		}
	}
	if len(hashes) == 0 {
		return fmt.Errorf("%s has no such token", path)
	}
	if err := confirm.Ask(cmd, "Revoking token %s in %s", strings.Join(names, ", "), path); err != nil {
		return err
	}
	return rewrite(cmd.Context(), path, func(raw []byte) ([]byte, error) {
		// The file may have changed while the prompt was open.
		if raw == nil {
			return nil, fmt.Errorf("no token was revoked: %s is not a regular file", path)
		}
		raw, err := without(raw, hashes)
		if err != nil {
			return nil, fmt.Errorf("no token was revoked in %s: %w", path, err)
		}
		return raw, nil
	})
}

// without returns a token file in its encoding, without some tokens. It goes by hash, because a
// second entry with the same one would take effect.
func without(raw []byte, hashes []string) ([]byte, error) {
	text, err := textfile.Decode(raw)
	if err == nil {
		text, err = tokenfile.Without(text, func(e tokenfile.Entry) bool { return slices.Contains(hashes, e.SHA256) })
	}
	if err != nil {
		return nil, err
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	if mark := textfile.EncodeLike(raw, []byte(textfile.BOM)); bytes.HasPrefix(raw, mark) {
		text = append([]byte(textfile.BOM), text...)
	}
	return textfile.EncodeLike(raw, text), nil
}
