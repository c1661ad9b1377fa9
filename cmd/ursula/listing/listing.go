// Package listing prints what a command lists: as a table, or with --json as one JSON object per
// line.
package listing

import (
	"encoding/json"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
)

// AddFlag adds --json to a command.
func AddFlag(cmd *cobra.Command) { cmd.Flags().Bool("json", false, "print one JSON object per line") }

// WantsJSON reports whether the command line has --json.
func WantsJSON(cmd *cobra.Command) bool {
	wanted, _ := cmd.Flags().GetBool("json") // false without the flag
	return wanted
}

// JSON prints each item on a line.
func JSON[T any](cmd *cobra.Command, items ...T) error {
	encoder := json.NewEncoder(cmd.OutOrStdout())
	for _, item := range items {
		if err := encoder.Encode(item); err != nil {
			return err
		}
	}
	return nil
}

// Print prints items as JSON, or as a table with the columns of header, which are separated by
// tabs.
func Print[T any](cmd *cobra.Command, items []T, header string, row func(T) []string) error {
	if WantsJSON(cmd) {
		return JSON(cmd, items...)
	}
	table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, header)
	for _, item := range items {
		cells := row(item)
		for i := range cells {
			cells[i] = Cell(cells[i])
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	return table.Flush()
}

// Cell escapes the characters that would end a cell or a row of a table.
func Cell(text string) string {
	if !strings.ContainsAny(text, "\t\n\r\v\f") {
		return text
	}
	return strings.NewReplacer("\t", `\t`, "\n", `\n`, "\r", `\r`, "\v", `\v`, "\f", `\f`).Replace(text)
}
