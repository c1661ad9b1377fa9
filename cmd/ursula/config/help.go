package config

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// FlagUsages is like flags.FlagUsages, but lists the flags of AddFlags or AddEdgeFlags under the
// titles of their groups. Flags that belong to no group come last, under "Other".
func FlagUsages(flags *pflag.FlagSet) string {
	var sections []string
	listed := make(map[string]bool)
	list := func(title string, names []string) {
		section := pflag.NewFlagSet(title, pflag.ContinueOnError)
		section.SortFlags = false
		for _, name := range names {
			if flag := flags.Lookup(name); flag != nil && !listed[name] {
				section.AddFlag(flag)
				listed[name] = true
			}
		}
		if section.HasAvailableFlags() {
			sections = append(sections, fmt.Sprintf("%s:\n%s", title, section.FlagUsages()))
		}
	}
	for _, g := range groups() {
		var names []string
		for _, k := range g.keys {
			names = append(names, k.name)
		}
		if g.title == basicGroup {
			names = append(names, fileFlag, "help")
		}
		list(g.title, names)
	}
	var all []string
	flags.VisitAll(func(flag *pflag.Flag) { all = append(all, flag.Name) })
	list("Other", all)
	return strings.Join(sections, "\n")
}

// hideTestFlags removes the keys of hiddenGroup from the help and from shell completion.
func hideTestFlags(flags *pflag.FlagSet) {
	for _, g := range groups() {
		for _, k := range g.keys {
			if flag := flags.Lookup(k.name); flag != nil && g.title == hiddenGroup {
				flag.Hidden = true
			}
		}
	}
}
