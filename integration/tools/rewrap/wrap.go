package main

import (
	"go/scanner"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	maxWidth = 100
	tabWidth = 4
)

var (
	// prosePrefix matches what precedes the words of a paragraph, a list item or its continuation,
	// as gofmt lays them out. Code blocks and directives do not match.
	prosePrefix = regexp.MustCompile(`^//(?:  +(?:-|\d+\.))? +`)
	listMarker  = regexp.MustCompile(`^([-*+•]|\d+[.)])$`)
	// verbatim matches a line from which on the line breaks of a comment have a meaning.
	verbatim = regexp.MustCompile(`^// (Output:|Unordered output:|\[.*\]: \S+$)`)
)

// line is a line of a Go file.
type line struct {
	text     string
	prefix   string   // the text before words
	words    []string // the prose of the line's comment, if it has any
	trailing bool     // code precedes the comment
}

func width(text string) int {
	return utf8.RuneCountInString(text) + (tabWidth-1)*strings.Count(text, "\t")
}

func (l line) isTooWide() bool { return len(l.words) > 1 && width(l.text) > maxWidth }

// continuation returns the prefix of the further lines of l's paragraph or list item.
func (l line) continuation() string {
	indent, marker, _ := strings.Cut(l.prefix, "//")
	return indent + "//" + strings.Repeat(" ", len(marker))
}

// parse finds the comments with Go's scanner, so that it mistakes no string for one.
func parse(source string) (lines []line) {
	for text := range strings.SplitSeq(source, "\n") {
		lines = append(lines, line{text: text})
	}
	file := token.NewFileSet().AddFile("", -1, len(source))
	var s scanner.Scanner
	s.Init(file, []byte(source), nil, scanner.ScanComments)
	for keep := false; ; {
		position, kind, text := s.Scan()
		if kind == token.EOF {
			return lines
		}
		keep = kind == token.COMMENT && (keep || verbatim.MatchString(text))
		if prefix := prosePrefix.FindString(text); kind == token.COMMENT && !keep && prefix != "" {
			at := file.PositionFor(position, false)
			l := &lines[at.Line-1]
			before := l.text[:at.Column-1]
			l.prefix, l.words = before+prefix, strings.Fields(text[len(prefix):])
			l.trailing = strings.TrimSpace(before) != ""
		}
	}
}

func tooWide(lines []line) (numbers []int) {
	for i, l := range lines {
		if l.isTooWide() {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

// rewrap returns the source, in which each paragraph or list item with a wide line is filled anew.
func rewrap(lines []line) string {
	var out []string
	for len(lines) > 0 {
		first, n := lines[0], 1
		prose := len(first.words) > 0 && !first.trailing
		for prose && n < len(lines) && lines[n].prefix == first.continuation() {
			n++
		}
		if prose && slices.ContainsFunc(lines[:n], line.isTooWide) {
			out = append(out, fill(lines[:n])...)
		} else {
			for _, l := range lines[:n] {
				out = append(out, l.text)
			}
		}
		lines = lines[n:]
	}
	return strings.Join(out, "\n")
}

// fill puts as many of a paragraph's words on each line as fit.
func fill(paragraph []line) []string {
	var words []string
	for _, l := range paragraph {
		for _, word := range l.words {
			if len(words) > 0 && listMarker.MatchString(word) {
				words[len(words)-1] += " " + word // at a line's start, it would begin a list item
			} else {
				words = append(words, word)
			}
		}
	}
	out := []string{paragraph[0].prefix + words[0]}
	for _, word := range words[1:] {
		if longer := out[len(out)-1] + " " + word; width(longer) <= maxWidth {
			out[len(out)-1] = longer
		} else {
			out = append(out, paragraph[0].continuation()+word)
		}
	}
	return out
}
