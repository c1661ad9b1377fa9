// Package tokencmd is `ursula token`: it creates the credentials of clients. It needs no
// server, only the files that the servers read. Credentials go to standard output.
package tokencmd

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/base/textfile"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access/signedurl"
	"ursula/core/httpapi/access/tokenfile"
	"ursula/core/stream"
	"ursula/infra/userfile"
)

// New returns the command with its subcommands.
func New() *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:   "token",
		Short: "Create and revoke tokens, and sign URLs for clients",
		Example: `  ursula token new --file tokens.toml --subject backend
  ursula token mint --url-key url.key --may read --for 10m http://127.0.0.1:4437/v1/stream/chat/42
  ursula token mint --url-key url.key --may read,append http://127.0.0.1:4437/docs/a`,
	}, newNew(), newList(), newRevoke(), newMint())
}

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
		Long: `Print a new random token, and add an entry with its hash to the file of --auth-tokens. Servers reload the
file when it changes. The token itself is not stored. 'ursula token revoke' deletes its entry.`,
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
	if err := appendTo(cmd.Context(), f.file, text); err != nil {
		return err
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), token)
	return err
}

// rewrite changes a token file. It has only hashes, and servers must be able to read it, so it
// keeps its mode.
func rewrite(ctx context.Context, path string, edit func(raw []byte) ([]byte, error)) error {
	return userfile.File{Path: path, Perm: 0o600}.Update(ctx, edit)
}

// appendTo adds text to a token file. It keeps the encoding of the file, and refuses a file that
// servers would not load.
func appendTo(ctx context.Context, path string, text []byte) error {
	return rewrite(ctx, path, func(raw []byte) ([]byte, error) {
		raw = slices.Concat(raw, textfile.EncodeLike(raw, text))
		if _, err := tokenfile.Parse(raw); err != nil {
			return nil, fmt.Errorf("no token was added to %s: %w", path, err)
		}
		return raw, nil
	})
}

type mintFlags struct {
	key, subject string
	may          []string
	lifetime     time.Duration
	prefix       bool
}

func newMint() *cobra.Command {
	var f mintFlags
	cmd := &cobra.Command{
		Use:   "mint URL",
		Short: "Print a signed URL, which grants temporary access to one stream",
		Long: `Print a signed URL of a stream. Until the URL expires, its holder has the permissions of --may for this stream, and no others.

The stream must be below /v1/stream/ or in a bucket. The token is also valid for the stream's extensions, such as its
bootstrap, and URL may name one of them. A backend can sign such URLs with any JWT library; see docs/operate/signed-urls.md.`,
		Args: usage.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.key, "url-key", "", "`file` with the secrets of signed URLs, the same as for the servers; the first one signs")
	flags.StringSliceVar(&f.may, "may", []string{"read"}, "permissions to grant: read, append, create, delete")
	flags.Var(quantity.DurationFlag(&f.lifetime, 10*time.Minute), "for", "how long the URL is valid")
	flags.StringVar(&f.subject, "subject", "", "name of the holder, for the log and for limits")
	flags.BoolVar(&f.prefix, "prefix", false, "grant all streams whose URLs begin with the whole segments of URL, and print one that follows the streams below it with SSE")
	return cmd
}

func (f *mintFlags) run(cmd *cobra.Command, rawURL string) error {
	parse := parseURL
	if f.prefix {
		parse = parsePrefix
	}
	u, name, err := parse(rawURL)
	if err != nil {
		return err
	}
	if strings.HasPrefix(u.Path, "/v1/buckets/"+stream.DefaultBucket+"/") {
		// A tenant of that name must not get the built-in bucket.
		return usage.Errorf("the bucket name %s is reserved: give a URL below /v1/stream/", stream.DefaultBucket)
	}
	if f.key == "" || f.lifetime <= 0 {
		return usage.Errorf("--url-key is needed, and --for is a positive time")
	}
	text, err := textfile.ReadRaw(f.key)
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
	if f.prefix {
		permission.Prefix, permission.Stream, permission.Path = name.Path(), "", ""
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

// parseURL returns the URL of a stream or of one of its extensions, and the stream's name as
// servers compare it.
func parseURL(rawURL string) (*url.URL, stream.Name, error) {
	const examples = "such as https://streams.example.com/v1/stream/chat/42 or https://streams.example.com/BUCKET/STREAM"
	u, err := url.Parse(rawURL)
	if err != nil && strings.Contains(rawURL, "://") {
		return nil, "", usage.Wrap(err)
	}
	if err != nil || u.Host == "" {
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

// parsePrefix returns the URL that follows all streams below rawURL, and the prefix to sign.
func parsePrefix(rawURL string) (*url.URL, stream.Name, error) {
	const end = "z" // makes a stream's URL of any prefix, and completes no percent escape
	u, name, err := parseURL(rawURL + end)
	if err != nil || strings.ContainsAny(rawURL, "?#") || name.Path() == end || !strings.HasSuffix(u.Path, name.Path()) {
		return nil, "", usage.Errorf("with --prefix, URL is the beginning of streams' URLs, without a query, such as https://streams.example.com/v1/stream/inbox/ann/")
	}
	name = name[:len(name)-len(end)]
	root, _, _, inRoot := httpapi.CutRoot(u.Path)
	below := strings.TrimSuffix(name.Path(), "/") + "/"
	u.Path, u.RawPath, u.RawQuery = "/"+name.Bucket()+"/streams", "", url.Values{"live": {"sse"}, "prefix": {below}}.Encode()
	if inRoot {
		u.Path = root + "__ds/streams"
	}
	return u, name, nil
}
