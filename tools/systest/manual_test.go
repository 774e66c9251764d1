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
