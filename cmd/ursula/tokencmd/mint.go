package tokencmd

import (
	"fmt"
	"net/url"
	"os"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access/signedurl"
	"ursula/core/stream"
)

// mintFlags describe a signed URL.
type mintFlags struct {
	key, subject string
	may          []string
	lifetime     time.Duration
}

func newMint() *cobra.Command {
	var f mintFlags
	cmd := &cobra.Command{
		Use:   "mint URL",
		Short: "Print a signed URL, which gives access to one stream for a while",
		Long: `Print a signed URL of a stream. Until it expires, its holder has the permissions of --may for this stream, and no
others. The stream is below /v1/stream/ or in a bucket. The token is also valid for the stream's extensions, such as its
bootstrap, and URL may name one of them. A backend makes the same URLs with any JWT library: docs/access.md shows how.`,
		Args: usage.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.key, "url-key", "", "`file` with the secrets of signed URLs, the same as for the servers; the first one signs")
	flags.StringSliceVar(&f.may, "may", []string{"read"}, "what is allowed: read, append, create, delete")
	flags.Var(quantity.DurationFlag(&f.lifetime, 10*time.Minute), "for", "how long the URL is valid")
	flags.StringVar(&f.subject, "subject", "", "name of the holder, for the log and for limits")
	return cmd
}

func (f *mintFlags) run(cmd *cobra.Command, rawURL string) error {
	u, name, err := parseURL(rawURL)
	if err != nil {
		return err
	}
	if f.key == "" || f.lifetime <= 0 {
		return usage.Errorf("--url-key is needed, and --for is a positive time")
	}
	text, err := os.ReadFile(f.key)
	if err != nil {
		return err
	}
	keys, err := signedurl.ParseKeys(text)
	if err != nil {
		return fmt.Errorf("%s: %w", f.key, err)
	}
	permission := signedurl.Permission{May: f.may, Subject: f.subject}
	if name.Bucket() == stream.DefaultBucket {
		permission.Stream = name.Path()
	} else {
		permission.Bucket, permission.Path = name.Bucket(), name.Path()
	}
	token, err := keys.Sign(permission, time.Now().Add(f.lifetime))
	if err != nil {
		return usage.Wrap(err)
	}
	query := u.Query()
	query.Set("token", token)
	u.RawQuery = query.Encode()
	_, err = fmt.Fprintln(cmd.OutOrStdout(), u)
	return err
}

// parseURL returns the URL of a stream or of one of its extensions, and the stream's name as servers compare it.
func parseURL(rawURL string) (*url.URL, stream.Name, error) {
	const examples = "such as https://streams.example.com/v1/stream/chat/42 or https://streams.example.com/BUCKET/STREAM"
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil, "", usage.Wrap(err)
	}
	if u.Host == "" {
		return nil, "", usage.Errorf("%q is not the URL of a stream, %s", rawURL, examples)
	}
	if _, err := url.ParseQuery(u.RawQuery); err != nil {
		return nil, "", usage.Errorf("the query of the URL: %w", err)
	}
	name, err := httpapi.StreamOf(u)
	if err != nil {
		return nil, "", usage.Errorf("%v: give the URL of a stream, %s", err, examples)
	}
	return u, name, nil
}
