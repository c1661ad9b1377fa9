package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"github.com/spf13/viper"

	"ursula/core/base/textfile"
	"ursula/core/base/tomlfile"
)

// fileFlag names the flag, and with URSULA_ the variable, that gives the TOML file.
const fileFlag = "config"

// AddFlags defines one flag for each key of a node, and --config for the file. The flags show
// the defaults in their help; their values are read by Load.
func AddFlags(flags *pflag.FlagSet) {
	addAll(flags, slices.DeleteFunc(keys(), func(k key) bool { return k.onlyEdges() || k.onlyLambda() }))
}

// AddEdgeFlags is AddFlags for an edge.
func AddEdgeFlags(flags *pflag.FlagSet) {
	addAll(flags, slices.DeleteFunc(keys(), func(k key) bool { return k.onlyNodes() || k.onlyLambda() }))
}

func addAll(flags *pflag.FlagSet, keys []key) {
	flags.String(fileFlag, "", "TOML `file` to read (environment: URSULA_CONFIG)")
	shown := Default()
	addFlags(flags, keys, &shown)
	addFormerFlags(flags, keys, &shown)
	hideTestFlags(flags)
}

func addFlags(flags *pflag.FlagSet, keys []key, shown *Config) {
	for _, k := range keys {
		v := k.value(shown)
		if v.Type() == listKind {
			v = &listFlag{value: v}
		}
		flag := flags.VarPF(v, k.name, "", k.usage)
		if v.Type() == "bool" {
			flag.NoOptDefVal = "true" // --pprof alone means --pprof=true
		}
	}
}

// Load returns the effective configuration: given flags, else non-empty URSULA_* variables, else
// the TOML file, else defaults. flags must come from AddFlags or AddEdgeFlags, and be parsed; keys
// without a flag keep their defaults. The error joins all problems: an unreadable file, unknown
// keys, malformed values, and what Validate refuses. Warnings of unknown variables are returned
// with an error too.
func Load(flags *pflag.FlagSet) (Loaded, error) {
	l, err := loadSources(flags)
	l.Warnings = append(UnknownVariables(os.Environ()), l.Warnings...)
	for i, warning := range l.Warnings {
		l.Warnings[i] = textfile.Abbreviate(warning)
	}
	return l, textfile.AbbreviateError(err)
}

func loadSources(flags *pflag.FlagSet) (Loaded, error) {
	v := viper.New()
	path := filePath(flags)
	text, err := readFile(v, path)
	if err != nil {
		return Loaded{}, err
	}
	if err := bind(v, flags); err != nil {
		return Loaded{}, err
	}
	l := Loaded{Config: Default(), keys: keysOf(flags), origins: make(map[string]string)}
	if err := l.fill(v, flags, path); err != nil {
		return Loaded{}, err
	}
	l.defaultDrainDelay()
	l.Config.Cluster.MayHaveAgent = hasAgentVariables()
	l.applyOTel(os.Environ())
	l.Config.Cold.Local = l.Config.Cold.Local || emptyColdFlag(flags)
	l.warnOfIneffective(v, flags, path)
	return l, errors.Join(l.Config.Validate(), l.checkEmptyAccess(flags, text), l.checkBackupKeep())
}

// hasAgentVariables reports whether the environment has the variables that every agent sets for its
// node. Released agents identify themselves in no other way.
func hasAgentVariables() bool {
	names := []string{"data", "node-id", "peers", "listen", "admin-listen", "cluster-listen"}
	return !slices.ContainsFunc(names, func(name string) bool { return os.Getenv(key{name: name}.env()) == "" })
}

func filePath(flags *pflag.FlagSet) string {
	if flag := flags.Lookup(fileFlag); flag != nil && flag.Changed {
		return flag.Value.String()
	}
	return os.Getenv(envPrefix + "_" + strings.ToUpper(fileFlag))
}

// readFile reads the TOML file at path, if there is one, and refuses keys that are
// not in the table. It must run before bind, which makes all keys known to v. It returns the text.
func readFile(v *viper.Viper, path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	text, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("read configuration %s: %w", path, cmp.Or(errors.Unwrap(err), err))
	}
	var settings map[string]any
	if err := tomlfile.Unmarshal(text, &settings, maxFileItems); err != nil {
		place, hint := position(err, text)
		return nil, fmt.Errorf("read configuration %s%s: %w%s", path, place, err, hint)
	}
	if err := v.MergeConfigMap(settings); err != nil {
		return nil, fmt.Errorf("read configuration %s: %w", path, err)
	}
	return text, refuseUnknown(path, v.AllKeys())
}

const (
	maxFileItems   = 20_000 // keys, tables and array items of the file
	maxUnknownKeys = 100    // that an error names
)

func refuseUnknown(path string, names []string) error {
	var problems []error
	for _, name := range slices.Sorted(slices.Values(names)) {
		if known(name) {
			continue
		}
		if len(problems) == maxUnknownKeys {
			problems = append(problems, fmt.Errorf("%s has further unknown keys", path))
			break
		}
		problems = append(problems, fmt.Errorf("%s: unknown key %q; the nearest known key is %s", path, name, nearest(name, keyNames())))
	}
	return errors.Join(problems...)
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

func known(name string) bool {
	return slices.ContainsFunc(keys(), func(k key) bool { return k.name == name || k.former().name == name })
}

func keyNames() (names []string) {
	for _, k := range keys() {
		names = append(names, k.name)
	}
	return names
}

func bind(v *viper.Viper, flags *pflag.FlagSet) error {
	for _, k := range keysOf(flags) {
		if err := v.BindPFlag(k.name, flags.Lookup(k.name)); err != nil {
			return fmt.Errorf("bind --%s: %w", k.name, err)
		}
		if err := v.BindEnv(k.name, k.env()); err != nil {
			return fmt.Errorf("bind %s: %w", k.env(), err)
		}
	}
	return nil
}

// Loaded is a configuration together with where each of its values came from.
type Loaded struct {
	Config Config
	// Warnings are about deprecated names, unknown variables and settings without effect.
	Warnings []string
	keys     []key             // settings that have a flag
	origins  map[string]string // by key
}

// Report logs the warnings to w, and returns the logger of the configuration. Call it also if Load
// has failed: a misspelt variable may be the cause.
func (l Loaded) Report(w io.Writer) *slog.Logger {
	log := l.Config.Log.Logger(w)
	for _, warning := range l.Warnings {
		log.Warn(warning)
	}
	return log
}

// TOML returns the configuration as a file that Load reads back as the same
// configuration, each key with what it is for and where its value came from.
func (l Loaded) TOML() string {
	var b strings.Builder
	for _, k := range l.keys {
		fmt.Fprintf(&b, "# %s\n", k.usage)
		fmt.Fprintf(&b, "%s = %s  # %s\n\n", k.name, k.value(&l.Config).toml(), l.origins[k.name])
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// fill sets every field from the source of highest precedence, and notes the source.
func (l *Loaded) fill(v *viper.Viper, flags *pflag.FlagSet, path string) error {
	var problems []error
	for _, k := range l.keys {
		from := origin(k, v, flags, path)
		l.origins[k.name] = from
		if err := set(k.value(&l.Config), v.Get(k.name)); err != nil {
			problems = append(problems, fmt.Errorf("%s (%s): %w", k.name, from, err))
		}
		problems = append(problems, l.fillFormer(k, v, flags, path))
	}
	return errors.Join(problems...)
}

// origin names the source whose value viper prefers.
func origin(k key, v *viper.Viper, flags *pflag.FlagSet, path string) string {
	switch {
	case flags.Changed(k.name):
		return "flag --" + k.name
	case os.Getenv(k.env()) != "":
		return "environment " + k.env()
	case v.InConfig(k.name):
		return "file " + path
	}
	return "default"
}

// set writes what a source held, as text, into its field.
func set(into value, raw any) error {
	if items, ok := raw.([]any); ok && into.Type() == listKind {
		if list, ok := into.(audienceList); ok {
			return list.setItems(items)
		}
		text, err := joinItems(items)
		if err != nil {
			return err
		}
		return into.Set(text)
	}
	switch raw.(type) {
	case string, bool, int, int64, float64:
		return into.Set(fmt.Sprint(raw))
	}
	return fmt.Errorf("a single value is wanted, not %v", raw)
}

// balancerDrainDelay covers a load balancer that needs two failed checks, 5 s apart, and the time
// to act on them.
const balancerDrainDelay = 12 * time.Second

// defaultDrainDelay turns the drain delay on for a server that has an address for load balancers,
// unless the setting was given. Deployments thus get the delay without naming a setting that
// earlier releases refuse.
func (l *Loaded) defaultDrainDelay() {
	if l.Config.HealthListen != "" && l.origins["drain-delay"] == "default" {
		l.Config.DrainDelay = balancerDrainDelay
		l.origins["drain-delay"] = "default with health-listen"
	}
}
