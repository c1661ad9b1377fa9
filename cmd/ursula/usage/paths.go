package usage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CheckPath refuses a path, or a store of the form dir:PATH, that begins with a tilde. A shell
// expands none in a file, in quotes, or after --flag=. Expanding it here would move a server that
// has been using a directory named ~ to an empty one.
func CheckPath(path string) error {
	if rest := strings.TrimPrefix(path, "dir:"); strings.HasPrefix(rest, "~") {
		return fmt.Errorf("%q begins with ~, which only a shell expands: write the full path, or ./%s for a directory of that name", path, rest)
	}
	return nil
}

// CheckPathFlags makes cmd and its subcommands apply CheckPath to each flag whose help calls its
// value a file, a directory or a store.
func CheckPathFlags(cmd *cobra.Command) {
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) (err error) {
		cmd.Flags().Visit(func(flag *pflag.Flag) {
			if err == nil {
				err = checkPathFlag(flag)
			}
		})
		return err
	}
	for _, subcommand := range cmd.Commands() {
		CheckPathFlags(subcommand)
	}
}

func checkPathFlag(flag *pflag.Flag) error {
	if kind, _ := pflag.UnquoteUsage(flag); !slices.Contains([]string{"file", "directory", "store"}, kind) {
		return nil
	}
	paths := []string{flag.Value.String()}
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		paths = list.GetSlice()
	}
	for _, path := range paths {
		if err := CheckPath(path); err != nil {
			return Errorf("--%s: %w", flag.Name, err)
		}
	}
	return nil
}
