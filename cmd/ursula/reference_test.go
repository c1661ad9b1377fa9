package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

var rewrite = flag.Bool("rewrite", false, "regenerate the manual's reference of commands")

const generatedNotice = "<!-- Generated from the help texts in cmd/ursula by make docs. Do not edit. -->"

// TestDocumentListsEveryCommand compares docs/reference/commands with the help texts. With
// -rewrite, as in make docs, it regenerates the pages.
func TestDocumentListsEveryCommand(t *testing.T) {
	const dir = "../../docs/reference/commands"
	pages := commandPages(newRoot())
	existing, err := filepath.Glob(filepath.Join(dir, "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range existing {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if name := filepath.Base(file); pages[name] == "" && strings.Contains(string(text), generatedNotice) {
			pages[name] = "" // its command was removed
		}
	}
	for name, want := range pages {
		file := filepath.Join(dir, name)
		text, err := os.ReadFile(file)
		switch {
		case err == nil && string(text) == want:
		case !*rewrite:
			err = fmt.Errorf("docs/reference/commands/%s differs from the code; run make docs", name)
		case want == "":
			err = os.Remove(file)
		default:
			err = os.WriteFile(file, []byte(want), 0o644)
		}
		if err != nil {
			t.Error(err)
		}
	}
}

// commandPages returns the index, and a page for each top-level command, by file name.
func commandPages(root *cobra.Command) map[string]string {
	pages := map[string]string{}
	index := []string{
		"# Commands",
		generatedNotice,
		"The program `ursula` is the server, and also a client and an administration tool. These pages have the same text as `--help`.\n" +
			"[Conventions](conventions.md) describes what the commands share: input, output, exit codes, tokens and contexts.",
	}
	var all []*cobra.Command
	for _, top := range root.Commands() {
		if top.Hidden {
			continue
		}
		commands, name := visibleCommands(top), top.Name()+".md"
		blocks := []string{"# " + top.CommandPath(), generatedNotice}
		for _, cmd := range commands {
			if cmd != top {
				blocks = append(blocks, "## "+cmd.CommandPath())
			}
			blocks = append(blocks, commandBlocks(cmd)...)
			if cmd == top && len(commands) > 1 {
				blocks = append(blocks, "## Subcommands", commandTable(commands[1:], false))
			}
		}
		pages[name] = strings.Join(blocks, "\n\n") + "\n"
		all = append(all, commands...)
	}
	index = append(index, commandTable(all, true), "`ursula completion` prints a script for your shell that completes commands and flags.")
	pages["README.md"] = strings.Join(index, "\n\n") + "\n"
	return pages
}

// visibleCommands returns cmd and all commands below it, except the hidden ones.
func visibleCommands(cmd *cobra.Command) []*cobra.Command {
	found := []*cobra.Command{cmd}
	for _, child := range cmd.Commands() {
		if !child.Hidden {
			found = append(found, visibleCommands(child)...)
		}
	}
	return found
}

func commandLink(cmd *cobra.Command, otherPage bool) string {
	words := strings.Fields(cmd.CommandPath())
	target := "#" + strings.Join(words, "-")
	if otherPage {
		target = words[1] + ".md" + target
	}
	return fmt.Sprintf("[`%s`](%s)", cmd.CommandPath(), target)
}

func commandTable(commands []*cobra.Command, otherPage bool) string {
	table := "| command | what it does |\n|---|---|"
	for _, cmd := range commands {
		table += fmt.Sprintf("\n| %s | %s |", commandLink(cmd, otherPage), markdown(cmd.Short))
	}
	return table
}

func commandBlocks(cmd *cobra.Command) []string {
	description := cmd.Long
	if description == "" {
		description = cmd.Short + "."
	}
	use := cmd.CommandPath() + strings.TrimPrefix(cmd.Use, cmd.Name())
	if cmd.HasAvailableSubCommands() && cmd.Use == cmd.Name() {
		use += " COMMAND"
	}
	if cmd.LocalFlags().HasAvailableFlags() || cmd.HasAvailableInheritedFlags() {
		use += " [flags]"
	}
	blocks := []string{"```text\n" + use + "\n```", markdown(description)}
	if len(cmd.Aliases) > 0 {
		blocks = append(blocks, "Alias: `"+strings.Join(cmd.Aliases, "`, `")+"`.")
	}
	if cmd.Example != "" {
		blocks = append(blocks, "```sh\n"+regexp.MustCompile(`(?m)^  `).ReplaceAllString(cmd.Example, "")+"\n```")
	}
	if cmd.Flags().Lookup("config") != nil {
		return append(blocks, "The flags are the server's settings, which [Configuration](../configuration.md) lists.")
	}
	if rows := flagRows(cmd.LocalFlags()); rows != "" {
		blocks = append(blocks, "| flag | default | meaning |\n|---|---|---|"+rows)
	}
	var parents []string
	cmd.VisitParents(func(parent *cobra.Command) {
		if parent.HasAvailablePersistentFlags() {
			parents = append(parents, commandLink(parent, false))
		}
	})
	if len(parents) > 0 {
		blocks = append(blocks, "It also takes the flags of "+strings.Join(parents, " and ")+".")
	}
	return blocks
}

func flagRows(flags *pflag.FlagSet) (rows string) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		kind, meaning := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + kind)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		initial := ""
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
			initial = "`" + strings.Trim(f.DefValue, "[]") + "`"
		}
		rows += fmt.Sprintf("\n| `%s` | %s | %s |", name, initial, strings.ReplaceAll(markdown(meaning), "|", `\|`))
	})
	return rows
}

// helpToken matches the parts of a help text that need markup. Its lines match a page of the
// manual, a quoted command, and a flag, URL, path or identifier.
var helpToken = regexp.MustCompile(`(docs/[\w/-]+\.md(?:#[\w-]+)?)` +
	`|\B(?:'([a-z]+ [^']+)'|"((?:ursula|replace)\s[^"]+)")` +
	`|(\B--[a-z][\w-]*|(?:\b(?:[a-z0-9]+://|dir:)|\B(?:\./|<?/[a-z]))[^\s,;)]*[\w/\]]|\$?\b\w+_\w+|\*+)`)

// markdown converts a help text, which is plain text for a terminal.
func markdown(help string) string {
	return helpToken.ReplaceAllStringFunc(help, func(token string) string {
		if after, ok := strings.CutPrefix(token, "docs/"); ok {
			return fmt.Sprintf("[%s](../../%s)", token, after)
		}
		return "`" + strings.ReplaceAll(strings.Trim(token, `'"`), "\n", " ") + "`"
	})
}
