package problem

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// quotation matches a problem's line, and a code span.
	quotation = regexp.MustCompile("(?m)^    problem: (.+)$|`([^`\n]+)`")
	// notMessage matches the code spans that are one word, a command or a setting with its value.
	notMessage = regexp.MustCompile(`^\S+$|^(hawser|arping|cd|findmnt|ls|od|truncate) |^(cluster|pool) recover$|^break locks$|(^| )--|^\w+\.\w+: `)
)

// TestQuotedMessages reads the pages in which people look up a message. Each message that they quote must be
// a part of one string of the product. An ellipsis stands for a variable or omitted part.
func TestQuotedMessages(t *testing.T) {
	var messages []string
	for file, texts := range productTexts(t) {
		if strings.HasSuffix(file, ".go") {
			messages = append(messages, texts...)
		}
	}
	for _, page := range []string{"troubleshooting.md", "recovery.md"} {
		quotes := quotedMessages(t, page)
		if len(quotes) == 0 {
			t.Errorf("found no messages in %s", page)
		}
		for _, quote := range quotes {
			parts := strings.Split(quote, "…")
			if !slices.ContainsFunc(messages, func(message string) bool { return containsInOrder(message, parts) }) {
				t.Errorf("%s quotes %q, but no message has that text; if it is a command, add it to notMessage", page, quote)
			}
		}
	}
}

func quotedMessages(t *testing.T, page string) (quotes []string) {
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range quotation.FindAllStringSubmatch(string(text), -1) {
		problemLine, span := match[1], match[2]
		if problemLine != "" {
			quotes = append(quotes, problemLine)
		} else if !notMessage.MatchString(span) {
			quotes = append(quotes, span)
		}
	}
	return quotes
}

func containsInOrder(text string, parts []string) bool {
	for _, part := range parts {
		var found bool
		_, text, found = strings.Cut(text, strings.TrimSpace(part))
		if !found {
			return false
		}
	}
	return true
}
