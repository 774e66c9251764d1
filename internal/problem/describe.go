package problem

import (
	"maps"
	"slices"
	"strings"
)

// A Description presents a kind to the readers of the manual.
type Description struct {
	Kind     Kind
	Subject  string // what Problem.Subject names, or "" if the kind has no subject
	Meaning  string // whole sentences, with commands and settings in backquotes
	Severity string // in words, because that of some kinds depends on the case
	Remedy   string // like Meaning, with SUBJECT for the problem's subject
	Runbook  string // a page of the manual and a heading, as in "recovery.md#a-node-is-down", or "" if the remedy says all
}

// Descriptions describes every kind, in alphabetical order.
func Descriptions() (list []Description) {
	for _, k := range slices.Sorted(maps.Keys(kinds)) {
		d := kinds[k]
		list = append(list, Description{
			Kind: k, Subject: d.subject, Meaning: d.meaning, Severity: d.severityInWords(),
			Remedy: strings.ReplaceAll(d.remedy, "{}", "SUBJECT"), Runbook: d.runbook,
		})
	}
	return list
}

func (d definition) severityInWords() string {
	switch {
	case d.outage == "":
		return "warning"
	case d.varies:
		return "critical or warning"
	case d.local:
		return "critical on that node"
	}
	return "critical"
}
