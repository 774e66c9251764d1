package cli

import (
	"fmt"
	"io"

	"github.com/hawserfs/hawser/internal/problem"
)

// An advice prints the remedies of a status. Problems that share a remedy show it once, below the first of them.
type advice struct {
	byText  map[string]problem.Problem // servers of early releases have texts without details
	written map[string]bool            // by remedy
}

func newAdvice(details problem.List) advice {
	a := advice{byText: map[string]problem.Problem{}, written: map[string]bool{}}
	for _, p := range details {
		a.byText[p.Text] = p
	}
	// A warning that follows from another problem ends with that problem's remedy.
	_, effects := details.Split()
	for _, p := range effects {
		if p.Severity == problem.Warning {
			delete(a.byText, p.Text)
		}
	}
	return a
}

// writeProblems writes each problem, followed by its remedy.
func (a advice) writeProblems(w io.Writer, texts []string) {
	for _, text := range texts {
		fmt.Fprintln(w, "problem:", oneLine(text))
		a.writeRemedy(w, text)
	}
}

// writeRemedy writes the remedy and the runbook of the problem that has a text.
func (a advice) writeRemedy(w io.Writer, text string) {
	p := a.byText[text]
	if p.Remedy == "" || a.written[p.Remedy] {
		return
	}
	a.written[p.Remedy] = true
	fmt.Fprintf(w, "  -> %s (%s)\n", oneLine(p.Remedy), p.Runbook)
}
