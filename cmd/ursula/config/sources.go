package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"ursula/core/base/textfile"
	"ursula/core/base/tomlfile"
)

const (
	maxFileItems   = 20_000 // keys, tables and array items of the file
	maxUnknownKeys = 100    // that an error names
)

// sources are the places besides the environment in which a setting may be given.
type sources struct {
	flags *pflag.FlagSet
	file  settingsFile
}

// lookUp returns the value of a key from the source of highest precedence, and names that source.
// The value is nil if no source has the key.
func (s sources) lookUp(k key) (raw any, origin string) {
	if s.flags.Changed(k.name) {
		return s.flags.Lookup(k.name).Value.String(), "flag --" + k.name
	}
	if text := os.Getenv(k.env()); text != "" {
		return text, "environment " + k.env()
	}
	if raw, ok := s.file.values[k.name]; ok {
		return raw, "file " + s.file.path
	}
	return nil, "default"
}

// settingsFile is the TOML file of --config. The zero value stands for no file.
type settingsFile struct {
	path   string
	text   []byte
	values map[string]any // by key, in lower case
}

func filePath(flags *pflag.FlagSet) string {
	if flag := flags.Lookup(fileFlag); flag != nil && flag.Changed {
		return flag.Value.String()
	}
	return os.Getenv(key{name: fileFlag}.env())
}

// readFile reads the file at path, unless path is empty. It ignores the case of keys, and refuses
// unknown ones.
func readFile(path string) (settingsFile, error) {
	if path == "" {
		return settingsFile{}, nil
	}
	text, err := textfile.Read(path)
	if err != nil {
		return settingsFile{}, fmt.Errorf("read configuration %s: %w", path, cmp.Or(errors.Unwrap(err), err))
	}
	var written map[string]any
	if err := tomlfile.Unmarshal(text, &written, maxFileItems); err != nil {
		place, hint := position(err, text)
		return settingsFile{}, fmt.Errorf("read configuration %s%s: %w%s", path, place, err, hint)
	}
	values := make(map[string]any)
	for _, spelling := range slices.Sorted(maps.Keys(written)) {
		name := strings.ToLower(spelling)
		if _, twice := values[name]; twice {
			return settingsFile{}, fmt.Errorf("%s: the key %q is given twice, in different case", path, name)
		}
		values[name] = written[spelling]
	}
	return settingsFile{path: path, text: text, values: values}, refuseUnknown(path, dottedKeys("", values))
}

// position says where in the file a syntax error is, when the parser knows, and what is hard to see
// there.
func position(err error, text []byte) (place, hint string) {
	var at interface{ Position() (row, column int) }
	if !errors.As(err, &at) {
		return "", ""
	}
	row, column := at.Position()
	return fmt.Sprintf(":%d:%d", row, column), textfile.Hint(text, row, column)
}

// dottedKeys returns the full keys of the values in a table and in the tables below it.
func dottedKeys(prefix string, table map[string]any) (names []string) {
	for name, value := range table {
		if inner, ok := value.(map[string]any); ok {
			names = append(names, dottedKeys(prefix+name+".", inner)...)
		} else {
			names = append(names, prefix+name)
		}
	}
	return names
}

func refuseUnknown(path string, names []string) error {
	known := keyNames()
	var problems []error
	for _, name := range slices.Sorted(slices.Values(names)) {
		if slices.Contains(known, name) {
			continue
		}
		if len(problems) == maxUnknownKeys {
			problems = append(problems, fmt.Errorf("%s has further unknown keys", path))
			break
		}
		if name == removedKey {
			problems = append(problems, fmt.Errorf("%s: the setting %s was removed; use evict-at", path, name))
			continue
		}
		problems = append(problems, fmt.Errorf("%s: unknown key %q; the nearest known key is %s", path, name, nearest(name, known)))
	}
	return errors.Join(problems...)
}

func keyNames() (names []string) {
	for _, k := range keys() {
		names = append(names, k.name)
	}
	return names
}

// removedVariable is refused. Other unknown variables get only a warning, because the environment
// is shared with other programs.
const removedVariable = "URSULA_SHED_AT"

// removedKey has its own message, because the nearest known key is another setting.
const removedKey = "shed-at"

func refuseRemovedVariable() error {
	if os.Getenv(removedVariable) != "" {
		return fmt.Errorf("environment %s: the setting was removed; use URSULA_EVICT_AT", removedVariable)
	}
	return nil
}
