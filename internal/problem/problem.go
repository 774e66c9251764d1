package problem

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A Severity says how urgent a problem is.
type Severity string

// The severities.
const (
	OK       Severity = "ok"       // there is no problem
	Warning  Severity = "warning"  // clients can work, but something needs attention
	Critical Severity = "critical" // some clients or data cannot be served
)

// A Problem is one thing that is wrong.
type Problem struct {
	Kind Kind `json:"kind"`
	// Subject names the node, store, group, volume or address, as documented for the kind.
	Subject  string   `json:"subject,omitempty"`
	Severity Severity `json:"severity"`
	// Text is the line that `hawser status` prints.
	Text string `json:"text"`
	// Outage is a short description of what cannot be served. Only critical problems have one.
	Outage string `json:"outage,omitempty"`
	// Remedy says what to do, with commands in backquotes.
	Remedy string `json:"remedy,omitempty"`
	// Runbook is the section of the manual that says what to do.
	Runbook string `json:"runbook,omitempty"`
}

// New returns a problem of this kind with a formatted text.
func (k Kind) New(subject, format string, args ...any) Problem {
	d := kinds[k]
	p := Problem{
		Kind: k, Subject: subject, Severity: Warning, Text: fmt.Sprintf(format, args...),
		Outage: strings.ReplaceAll(d.outage, "{}", subject), Remedy: strings.ReplaceAll(d.remedy, "{}", subject),
		Runbook: "docs/" + cmp.Or(d.runbook, "health.md#"+string(k)),
	}
	if d.outage != "" {
		p.Severity = Critical
	}
	return p
}

// Each returns one problem of this kind for each text.
func (k Kind) Each(subject string, texts []string) (list List) {
	for _, text := range texts {
		list.Add(k, subject, "%s", text)
	}
	return list
}

// ReportedBy returns p as it appears in the status of a node that learned it from another.
// An outage of the reporting node alone is only a warning there.
func (p Problem) ReportedBy(node string) Problem {
	p.Text = fmt.Sprintf("node %s reports: %s", node, p.Text)
	if kinds[p.Kind].local {
		return p.AsWarning()
	}
	return p
}

// AsWarning returns p for a case in which it causes no outage.
func (p Problem) AsWarning() Problem {
	p.Severity, p.Outage = Warning, ""
	return p
}

// A List holds the problems of a node or of one of its components.
type List []Problem

// Add appends k.New(subject, format, args...).
func (l *List) Add(k Kind, subject, format string, args ...any) {
	*l = append(*l, k.New(subject, format, args...))
}

// Has reports whether the list contains a problem of a kind.
func (l List) Has(k Kind) bool {
	return slices.ContainsFunc(l, func(p Problem) bool { return p.Kind == k })
}

// Texts returns the text of each problem. The result is never nil.
func (l List) Texts() []string {
	texts := make([]string, len(l))
	for i, p := range l {
		texts[i] = p.Text
	}
	return texts
}

// Split separates the root causes from their effects, so that one dead node shows once.
// A problem is an effect if the list has one of a kind that can cause it.
func (l List) Split() (causes, effects List) {
	present := map[Kind]bool{}
	for _, p := range l {
		present[p.Kind] = true
	}
	for _, p := range l {
		if slices.ContainsFunc(kinds[p.Kind].causes, func(k Kind) bool { return present[k] }) {
			effects = append(effects, p)
		} else {
			causes = append(causes, p)
		}
	}
	return causes, effects
}

// Severity returns that of the most urgent problem, or OK for an empty list.
func (l List) Severity() Severity {
	switch {
	case len(l) == 0:
		return OK
	case slices.ContainsFunc(l, func(p Problem) bool { return p.Severity == Critical }):
		return Critical
	}
	return Warning
}

// A Key identifies a problem for as long as it lasts. The text does not, because it has counts and times.
type Key struct {
	Kind     Kind
	Severity Severity
	Subject  string
}

// Key returns the problem's key.
func (p Problem) Key() Key { return Key{Kind: p.Kind, Severity: p.Severity, Subject: p.Subject} }

// Compare orders keys by severity, kind and subject. Critical problems come first.
func (k Key) Compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Severity, other.Severity), cmp.Compare(k.Kind, other.Kind), cmp.Compare(k.Subject, other.Subject))
}

const (
	// MaxSubjects is how many subjects of one kind and severity Condense names.
	MaxSubjects = 20
	// OtherSubjects stands for the remaining subjects.
	OtherSubjects = "(others)"
	// maxSubject bounds the length of a subject, in characters.
	maxSubject = 200
)

// A Tally is the first of Count problems with one key.
type Tally struct {
	Problem
	Count int
}

// Condense returns a bounded number of tallies with distinct keys, which together count every problem.
// Their subjects are short and valid UTF-8, although clients choose some subjects.
func (l List) Condense() (tallies []Tally) {
	sorted := slices.Clone(l)
	for i, p := range sorted {
		characters := []rune(p.Subject) // replaces invalid bytes
		sorted[i].Subject = string(characters[:min(len(characters), maxSubject)])
	}
	slices.SortStableFunc(sorted, func(a, b Problem) int { return a.Key().Compare(b.Key()) })
	position := map[Key]int{} // in tallies
	named := map[Key]int{}    // by kind and severity
	for _, p := range sorted {
		if _, known := position[p.Key()]; !known && p.Subject != OtherSubjects {
			class := Key{Kind: p.Kind, Severity: p.Severity}
			named[class]++
			if named[class] > MaxSubjects {
				p.Subject = OtherSubjects
			}
		}
		if _, known := position[p.Key()]; !known {
			position[p.Key()] = len(tallies)
			tallies = append(tallies, Tally{Problem: p})
		}
		tallies[position[p.Key()]].Count++
	}
	return tallies
}
