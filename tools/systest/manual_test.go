package systest

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

const manualDir = "../../docs/"

// fencedBlock matches a code block of the manual. Its groups are the block's language and its text.
var fencedBlock = regexp.MustCompile("(?s)```(\\w*)\n(.*?)```")

// A manualStep is a command of the manual, with the output that the page shows for it.
type manualStep struct{ command, output string }

func readManual(t *testing.T, page string) string {
	text, err := os.ReadFile(manualDir + page)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// manualBlock returns the only fenced code block of a page that contains some words.
func manualBlock(t *testing.T, page, words string) string {
	t.Helper()
	var found []string
	for _, block := range fencedBlock.FindAllStringSubmatch(readManual(t, page), -1) {
		if strings.Contains(block[2], words) {
			found = append(found, block[2])
		}
	}
	if len(found) != 1 {
		t.Fatalf("%s has %d blocks with %q, want 1", page, len(found), words)
	}
	return found[0]
}

// blockSteps returns the commands of a code block. In the language "console", each command follows
// the prompt "# ", and the other lines are output.
func blockSteps(language, text string) (steps []manualStep) {
	for line := range strings.Lines(text) {
		command, prompted := strings.CutPrefix(line, "# ")
		if language == "console" && !prompted {
			steps[len(steps)-1].output += line
		} else {
			steps = append(steps, manualStep{command: strings.TrimSpace(command)})
		}
	}
	return steps
}
