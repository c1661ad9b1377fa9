package cost

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// passage is a place in a page that has computed text: one value for each group of the pattern.
type passage struct {
	pattern *regexp.Regexp
	values  []string
}

// phrase finds text in which each # is a number or an amount, and … is any part of a line. Lines
// may break at any space.
func phrase(text string, values ...string) passage {
	pattern := strings.NewReplacer("#", `(\$?\d(?:[\d.,-]*\d)?)`, "…", ".*?", " ", `\s+`).Replace(regexp.QuoteMeta(text))
	return passage{pattern: regexp.MustCompile(pattern), values: values}
}

// table finds a table by its first cell.
func table(header []string, rows ...[]string) passage {
	line := func(cells []string) string { return "| " + strings.Join(cells, " | ") + " |\n" }
	text := line(header) + strings.Repeat("|---", len(header)) + "|\n"
	for _, row := range rows {
		text += line(row)
	}
	return passage{pattern: regexp.MustCompile(`\n\n(\| ` + regexp.QuoteMeta(header[0]) + ` \|.*\n(?:\|.*\n)*)`), values: []string{text}}
}

// fill returns the page with the current values, and the amounts of dollars in its prose that no
// passage computes.
func fill(page string, passages []passage) (filled string, stray []string, err error) {
	rest := page
	for _, p := range passages {
		if !p.pattern.MatchString(page) {
			return "", nil, fmt.Errorf("no text matches %s", p.pattern)
		}
		page = p.pattern.ReplaceAllStringFunc(page, func(match string) string {
			at := p.pattern.FindStringSubmatchIndex(match)
			for i := len(p.values); i > 0; i-- {
				match = match[:at[2*i]] + p.values[i-1] + match[at[2*i+1]:]
			}
			return match
		})
		rest = p.pattern.ReplaceAllString(rest, "")
	}
	rest = regexp.MustCompile("(?s)```.*?```|`[^`\n]*`").ReplaceAllString(rest, "")
	return page, regexp.MustCompile(`\$\d(?:[\d.,]*\d)?`).FindAllString(rest, -1), nil
}

// whole formats a number without decimals, with commas.
func whole(x float64) string {
	digits := fmt.Sprintf("%.0f", x)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// about formats a number with two significant digits.
func about(x float64) string {
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.2g", x), 64) // it was just formatted
	return whole(rounded)
}

func dollars(x float64) string { return "$" + whole(x) }
func cents(x float64) string   { return fmt.Sprintf("$%.2f", x) }

// exact formats a list price, with up to four decimals.
func exact(x float64) string {
	return strings.TrimSuffix("$"+strings.TrimSuffix(strings.TrimSuffix(fmt.Sprintf("%.4f", x), "0"), "0"), ".00")
}

func TestFillReplacesValuesAndFindsStrayAmounts(t *testing.T) {
	passages := []passage{phrase("costs # for # GB.", dollars(1234.5678), "7"), table([]string{"a", "b"}, []string{exact(0.5), exact(5)})}
	page, stray, err := fill("It costs $1.50\nfor 2 GB. Tea is $3, `$1` is code.\n\n| a | old |\n|---|---|\n| $9 | $9 |\n\nEnd.\n", passages)
	want := "It costs $1,235\nfor 7 GB. Tea is $3, `$1` is code.\n\n| a | b |\n|---|---|\n| $0.50 | $5 |\n\nEnd.\n"
	if page != want || fmt.Sprint(stray) != "[$3]" || err != nil {
		t.Errorf("got %q, %v, %v; want %q, [$3]", page, stray, err, want)
	}
	if _, _, err := fill("It is free.\n", passages); err == nil {
		t.Error("a page without the passages was accepted")
	}
}
