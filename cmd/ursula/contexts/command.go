package contexts

import (
	"bufio"
	"cmp"
	"maps"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/textfile"
	"ursula/core/client"
	"ursula/core/httpapi"
)

// New returns `ursula context` with its subcommands.
func New() *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:   "context",
		Short: "Save the addresses and the token of a deployment under a name",
		Long: `Save the addresses and the token of a deployment under a name. The current context provides the defaults of 'ursula stream',
'ursula check' and 'ursula ctl'.

Contexts are stored unencrypted in ursula/contexts.json in your configuration directory. Only you can read that file.`,
		Example: `  ursula context set prod --server https://streams.example.com --token - < token.txt
  ursula context use prod
  ursula stream ls
  ursula stream ls --context staging`,
	}, newSet(), newUse(), newList(), newDelete())
}

func newSet() *cobra.Command {
	var given Context
	cmd := &cobra.Command{Use: "set NAME", Short: "Create a context, or change some of its values", Args: usage.Args(cobra.ExactArgs(1))}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !regexp.MustCompile(`^[\w.-]{1,64}$`).MatchString(args[0]) {
			return usage.Errorf("a context's name has 1 to 64 letters, digits, _, . and -, not %q", args[0])
		}
		if err := given.complete(cmd); err != nil {
			return err
		}
		return change(cmd.Context(), func(f *file) error {
			c, err := f.Contexts[args[0]].with(cmd, given)
			if f.Contexts == nil {
				f.Contexts = make(map[string]Context)
			}
			f.Contexts[args[0]] = c
			return err
		})
	}
	flags := cmd.Flags()
	flags.StringVar(&given.Server, "server", "", "`URL` of a node, an edge or their load balancer")
	flags.StringVar(&given.Bucket, "bucket", "", "bucket of the streams; empty: v1")
	flags.StringVar(&given.Token, "token", "", "bearer token for --server; - reads it from standard input")
	flags.StringSliceVar(&given.Admin, "admin", nil, "admin `URLs` of nodes")
	flags.StringVar(&given.SecretFile, "secret-file", "", "`file` with the admin secret")
	return cmd
}

// complete reads the token and makes the path absolute.
func (c *Context) complete(cmd *cobra.Command) (err error) {
	if c.Token == "-" {
		lines := bufio.NewScanner(textfile.NewReader(cmd.InOrStdin()))
		lines.Scan()
		c.Token = strings.TrimSpace(lines.Text())
		if c.Token == "" {
			return cmp.Or(lines.Err(), usage.Errorf("standard input has no token"))
		}
	}
	if c.SecretFile != "" {
		c.SecretFile, err = filepath.Abs(c.SecretFile)
	}
	return err
}

// with returns c with the values of the command line's flags.
func (c Context) with(cmd *cobra.Command, given Context) (Context, error) {
	changed := cmd.Flags().Changed
	if changed("server") && c.Token != "" && !changed("token") && !SameOrigin(c.Server, given.Server) {
		return c, usage.Errorf("the context has a token for another server: give --token, or --token= to remove it")
	}
	for name, field := range map[string][2]*string{
		"server": {&c.Server, &given.Server}, "bucket": {&c.Bucket, &given.Bucket}, "token": {&c.Token, &given.Token},
		"secret-file": {&c.SecretFile, &given.SecretFile},
	} {
		if changed(name) {
			*field[0] = *field[1]
		}
	}
	if changed("admin") {
		c.Admin = given.Admin
	}
	if strings.Contains(c.Server+"/", "/v1/stream/") {
		return c, usage.Errorf("--server names the server, without /v1/stream")
	}
	if c.Bucket != "" && c.Bucket != client.BuiltIn && !httpapi.IsBucketName(c.Bucket) {
		return c, usage.Errorf("no bucket can be named %q: a name has 4 to 64 of a-z, 0-9, _ and -, and is not reserved", c.Bucket)
	}
	for i, address := range append([]string{c.Server}, c.Admin...) {
		flag := map[bool]string{true: "server", false: "admin"}[i == 0]
		if u, err := url.Parse(address); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil {
			return c, usage.Errorf("--%s takes an http:// or https:// URL without a user name, and a context needs --server", flag)
		}
		if err := usage.BaseURL(flag, address); err != nil {
			return c, err
		}
	}
	return c, nil
}

func newUse() *cobra.Command {
	var none bool
	cmd := &cobra.Command{Use: "use NAME", Short: "Select the current context", Args: usage.Args(cobra.MaximumNArgs(1))}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if none == (len(args) == 1) {
			return usage.Errorf("give either the name of a context or --none")
		}
		return change(cmd.Context(), func(f *file) (err error) {
			f.Current = strings.Join(args, "")
			if !none {
				_, err = f.get(f.Current)
			}
			return err
		})
	}
	cmd.Flags().BoolVar(&none, "none", false, "use no context")
	return cmd
}

func newDelete() *cobra.Command {
	cmd := &cobra.Command{Use: "delete NAME", Short: "Delete a context", Args: usage.Args(cobra.ExactArgs(1))}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return change(cmd.Context(), func(f *file) error {
			_, err := f.get(args[0])
			delete(f.Contexts, args[0])
			if f.Current == args[0] {
				f.Current = ""
			}
			return err
		})
	}
	return cmd
}

// listed is a context without its token.
type listed struct {
	Name     string `json:"name"`
	Current  bool   `json:"current"`
	HasToken bool   `json:"has_token"`
	Context
}

func newList() *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Aliases: []string{"list"}, Short: "List the contexts, without their tokens", Args: usage.Args(cobra.NoArgs)}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		f, err := load()
		if err != nil {
			return err
		}
		var all []listed
		for _, name := range slices.Sorted(maps.Keys(f.Contexts)) {
			l := listed{name, name == f.Current, f.Contexts[name].Token != "", f.Contexts[name]}
			l.Token = ""
			all = append(all, l)
		}
		yes := map[bool]string{true: "yes", false: "-"}
		return listing.Print(cmd, all, "NAME\tCURRENT\tSERVER\tBUCKET\tTOKEN\tADMIN", func(l listed) []string {
			return []string{l.Name, yes[l.Current], l.Server, cmp.Or(l.Bucket, "v1"), yes[l.HasToken], cmp.Or(strings.Join(l.Admin, ","), "-")}
		})
	}
	listing.AddFlag(cmd)
	return cmd
}
