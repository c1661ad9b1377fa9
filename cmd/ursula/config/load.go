package config

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"ursula/core/base/textfile"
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
// keys, malformed values, what Validate refuses, and an invalid policy file. Warnings of unknown
// variables are returned with an error too.
func Load(flags *pflag.FlagSet) (Loaded, error) {
	l, err := loadSources(flags)
	l.Warnings = append(UnknownVariables(os.Environ()), l.Warnings...)
	for i, warning := range l.Warnings {
		l.Warnings[i] = textfile.Abbreviate(warning)
	}
	return l, textfile.AbbreviateError(err)
}

func loadSources(flags *pflag.FlagSet) (Loaded, error) {
	file, err := readFile(filePath(flags))
	if err != nil {
		return Loaded{}, err
	}
	from := sources{flags: flags, file: file}
	l := Loaded{Config: Default(), keys: keysOf(flags), origins: make(map[string]string)}
	if err := l.fill(from); err != nil {
		return Loaded{}, err
	}
	l.defaultDrainDelay()
	l.keepAgentsPortOpen()
	l.applyOTel(os.Environ())
	l.Config.Cold.Local = l.Config.Cold.Local || emptyColdFlag(flags)
	l.warnOfIneffective(from)
	return l, errors.Join(l.Config.Validate(), l.Config.Access.checkPolicy(), l.checkEmptyAccess(flags, file.text), l.checkBackupKeep(), refuseRemovedVariable())
}

// Loaded is a configuration together with where each of its values came from.
type Loaded struct {
	Config Config
	// Warnings are about unknown variables and settings without effect.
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
func (l *Loaded) fill(from sources) error {
	var problems []error
	for _, k := range l.keys {
		raw, origin := from.lookUp(k)
		l.origins[k.name] = origin
		if raw == nil {
			continue
		}
		if err := set(k.value(&l.Config), raw); err != nil {
			problems = append(problems, fmt.Errorf("%s (%s): %w", k.name, origin, err))
		}
	}
	return errors.Join(problems...)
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
	case string, bool, int64, float64:
		return into.Set(fmt.Sprint(raw))
	}
	return fmt.Errorf("a single value is wanted, not %v", raw)
}

// balancerDrainDelay covers a load balancer that needs two failed checks, 5 s apart, and the time
// to act on them.
const balancerDrainDelay = 12 * time.Second

// defaultDrainDelay turns the drain delay on for a server that has an address for load balancers,
// unless the setting was given.
func (l *Loaded) defaultDrainDelay() {
	if l.Config.HealthListen != "" && l.origins["drain-delay"] == "default" {
		l.Config.DrainDelay = balancerDrainDelay
		l.origins["drain-delay"] = "default with health-listen"
	}
}
