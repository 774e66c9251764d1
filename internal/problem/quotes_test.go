package problem

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// quotation matches a code span.
	quotation = regexp.MustCompile("`([^`\n]+)`")
	// notMessage matches the code spans that are one word, a command or a setting with its value.
	notMessage = regexp.MustCompile(`^\S+$|^(hawser|arping|cd|findmnt|ls|od|uname) |^(cluster|pool) recover$|^break locks$|(^| )--|^\w+\.\w+: `)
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

var (
	// manualLink matches the name of a page in a text, with an optional heading. Upper case marks other files, such as README.md.
	manualLink  = regexp.MustCompile(`\b((?:dev/)?[a-z][a-z0-9-]*\.md)(?:#([\w-]+))?`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor = regexp.MustCompile(`[^a-z0-9 _-]`)
)

// TestLinksToTheManual follows the runbook of each kind, and each link in the product's strings, templates and
// configuration files. Those hold the alerts, the errors, doctor's remedies, the help texts and the web page.
// The links between pages are checked by tools/lint.
func TestLinksToTheManual(t *testing.T) {
	texts := productTexts(t)
	for k := range kinds {
		texts["the kind "+string(k)] = []string{k.New("", "").Runbook}
	}
	sources := map[string]bool{}
	for file, sentences := range texts {
		if strings.HasSuffix(file, ".md") {
			continue
		}
		for _, link := range manualLink.FindAllStringSubmatch(strings.Join(sentences, "\n"), -1) {
			sources[file] = true
			page, anchor := link[1], link[2]
			text, err := os.ReadFile("../../docs/" + page)
			if err != nil {
				t.Errorf("%s links to %s: %v", file, link[0], err)
			} else if anchor != "" && !hasAnchor(string(text), anchor) {
				t.Errorf("%s links to %s, but there is no such heading", file, link[0])
			}
		}
	}
	for _, file := range []string{"conf/prometheus-rules.yaml", "cmd/hawser/internal/doctor/cluster.go"} {
		if !sources[file] {
			t.Errorf("found no link in %s", file)
		}
	}
}

func hasAnchor(page, anchor string) bool {
	return slices.ContainsFunc(heading.FindAllStringSubmatch(page, -1), func(match []string) bool {
		words := notInAnchor.ReplaceAllString(strings.ToLower(match[1]), "")
		return strings.ReplaceAll(words, " ", "-") == anchor
	})
}

func quotedMessages(t *testing.T, page string) (quotes []string) {
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range quotation.FindAllStringSubmatch(string(text), -1) {
		if !notMessage.MatchString(match[1]) {
			quotes = append(quotes, match[1])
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
