package storecmd

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/usage"
	"ursula/control/stores"
	"ursula/core/base/shellquote"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/storage/vfs"
)

// isDataDirectory reports whether a directory is a node's data directory.
func isDataDirectory(dir string) bool { return hasFile(dir, "node.json") }

// hasOnlyLocalStore reports whether a directory has a data directory's store, and is no store
// itself.
func hasOnlyLocalStore(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err == nil && hasFile(dir, stores.LocalDir) && !slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		name := e.Name()
		return name == manifest.IdentityKey || name+"/" == manifest.BackupsPrefix ||
			name+"/" == coldobject.PrivatePrefix || strings.HasPrefix(name, "g0")
	})
}

func hasFile(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// verifiedStore returns the store that `cold verify` or `cold repair` reads. A data directory
// stands for the store that its node uses, and no store at all for the data directory that `ursula
// serve` would use here. local says that the result is inside it.
func verifiedStore(cmd *cobra.Command, from string) (source coldstore.Description, local bool, err error) {
	dir, isDir := strings.CutPrefix(from, "dir:")
	switch {
	case from == "" && !cmd.Flags().Changed("from"):
		dir = cmp.Or(os.Getenv("URSULA_DATA"), config.Default().Data)
		if !isDataDirectory(dir) {
			return source, false, usage.Errorf("--from is required, because %s is no data directory: give the store, or dir:PATH of a data directory", dir)
		}
	case !isDir || !isDataDirectory(dir):
		if isDir && hasOnlyLocalStore(dir) {
			from = "dir:" + filepath.Join(dir, stores.LocalDir)
		}
		source, err = storeOf(cmd, "from", from)
		return source, false, err
	}
	history, err := stores.OpenHistory(vfs.OS{}, filepath.Join(dir, stores.HistoryFile))
	if err != nil {
		return source, false, err
	}
	switch used := history.Current().URL; {
	case used == "":
		inside, err := filepath.Abs(filepath.Join(dir, stores.LocalDir))
		if err != nil {
			return source, false, err
		}
		from, local = "dir:"+inside, true
	case !isDir || !hasFile(dir, manifest.IdentityKey):
		// If the directory has a store identity, the node was given its data directory in --cold,
		// and this case does not apply.
		return source, false, usage.Errorf("the node of %s keeps its cold objects elsewhere: give --from %s",
			dir, shellquote.Word(used))
	}
	source, err = storeOf(cmd, "from", from)
	return source, local, err
}
