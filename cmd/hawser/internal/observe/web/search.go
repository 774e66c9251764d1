package web

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/yuin/goldmark/ast"
)

const (
	maxQueryWords = 10
	maxMatches    = 30
	excerptRunes  = 200
)

// A section is a heading of the manual, and the plain text up to the next heading.
type section struct {
	Level           int
	Anchor, Heading string
	text            string
}

func sectionsOf(page ast.Node, source []byte) (sections []section) {
	for n := page.FirstChild(); n != nil; n = n.NextSibling() {
		text := plainText(n, source)
		if heading, ok := n.(*ast.Heading); ok {
			id, _ := heading.AttributeString("id")
			sections = append(sections, section{Level: heading.Level, Anchor: fmt.Sprintf("%s", id), Heading: strings.TrimSpace(text)})
		} else if len(sections) > 0 {
			sections[len(sections)-1].text += text
		}
	}
	return sections
}

func plainText(n ast.Node, source []byte) (text string) {
	switch n := n.(type) {
	case *ast.CodeBlock, *ast.FencedCodeBlock:
		return string(n.Lines().Value(source))
	case *ast.Text:
		if n.SoftLineBreak() {
			return string(n.Value(source)) + " "
		}
		return string(n.Value(source))
	}
	for child := n.FirstChild(); child != nil; child = child.NextSibling() {
		text += plainText(child, source)
	}
	if n.Type() == ast.TypeBlock {
		text += "\n"
	}
	return text
}

// A match is a section that has every word of a query.
type match struct {
	section
	File, Title, Excerpt string
	score                int
}

// search returns the best matches of a query. A word in a heading counts most.
func search(pages map[string]manualPage, query string) (matches []match) {
	stems := stemsOf(query)
	for _, file := range slices.Sorted(maps.Keys(pages)) {
		page := pages[file]
		for _, s := range page.Sections {
			if score := s.score(page.Title, stems); score > 0 {
				matches = append(matches, match{s, file, page.Title, s.excerpt(stems), score})
			}
		}
	}
	rank(matches, func(m match) int { return m.score })
	return matches[:min(len(matches), maxMatches)]
}

// fillers are the words of a question that do not name its subject.
var fillers = strings.Fields("a an the how what why do does can i my is are to of")

// stemsOf drops fillers, punctuation and the endings of words, so that "How do I replace a disk?" finds "Replacing disks".
func stemsOf(query string) (stems []string) {
	for word := range strings.FieldsSeq(strings.ToLower(query)) {
		word = strings.Trim(word, "\"'`“”‘’()?!,;:.")
		if word == "" || slices.Contains(fillers, word) || len(stems) == maxQueryWords {
			continue
		}
		for _, ending := range []string{"ies", "s", "ing", "ed", "e", "y"} {
			if len(word) >= len(ending)+4 {
				word = strings.TrimSuffix(word, ending)
			}
		}
		stems = append(stems, word)
	}
	return stems
}

// score is 0 unless each stem is in the section or in the title of its page.
func (s section) score(title string, stems []string) (total int) {
	count := func(text, stem string, most int) int { return min(strings.Count(strings.ToLower(text), stem), most) }
	for _, stem := range stems {
		score := 10*count(s.Heading, stem, 1) + 2*count(title, stem, 1) + count(s.text, stem, 5)
		if score == 0 {
			return 0
		}
		total += score
	}
	return total
}

// excerpt returns the start of the first line that has a stem.
func (s section) excerpt(stems []string) string {
	for line := range strings.Lines(s.text) {
		if !slices.ContainsFunc(stems, func(stem string) bool { return strings.Contains(strings.ToLower(line), stem) }) {
			continue
		}
		if runes := []rune(line); len(runes) > excerptRunes {
			return string(runes[:excerptRunes]) + "…"
		}
		return line
	}
	return ""
}
