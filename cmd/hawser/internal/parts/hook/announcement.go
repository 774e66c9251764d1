package hook

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/problem"
)

// A finding is a problem, with one of the nodes that report it.
type finding struct {
	problem.Problem
	Node cluster.NodeID `json:"node"`
}

// findings is a set of problems.
type findings map[problem.Key]finding

// byKey keeps the first finding of each key. The result is never nil.
func byKey(list []finding) findings {
	set := findings{}
	for _, f := range slices.Backward(list) {
		set[f.Key()] = f
	}
	return set
}

func problemsOf(list []finding) (problems problem.List) {
	for _, f := range list {
		problems = append(problems, f.Problem)
	}
	return problems
}

// condense bounds the findings of several nodes as problem.List.Condense does. The result is never nil.
func condense(list []finding) findings {
	all, set := byKey(list), findings{}
	for _, tally := range problemsOf(list).Condense() {
		set[tally.Key()] = finding{Problem: tally.Problem, Node: all[tally.Key()].Node}
	}
	return set
}

// without lists the findings that other lacks, the critical ones first. The result is never nil.
func (s findings) without(other findings) []finding {
	list := []finding{}
	for _, key := range slices.SortedFunc(maps.Keys(s), problem.Key.Compare) {
		if _, shared := other[key]; !shared {
			list = append(list, s[key])
		}
	}
	return list
}

// A version has the number of each node's last announcement. It is never modified.
type version map[cluster.NodeID]int64

// covers reports whether v includes all the announcements of other.
func (v version) covers(other version) bool {
	for node, number := range other {
		if v[node] < number {
			return false
		}
	}
	return true
}

func (v version) join(other version) version {
	joined := maps.Collect(maps.All(v))
	for node, number := range other {
		joined[node] = max(joined[node], number)
	}
	return joined
}

// next returns the version after an announcement of a node. The clock matters only
// if the node has restarted, and could not learn its last number from another node.
func (v version) next(node cluster.NodeID) version {
	return v.join(version{node: max(v[node]+1, time.Now().UnixMilli())})
}

// A record says which problems have been announced, and have not ended since. It is never modified.
type record struct {
	Version  version   `json:"version"` // empty if no announcement is known
	Problems []finding `json:"problems"`
}

// merge returns the later of two records. After a partition neither may be the later one.
// The result then has the problems of both, so that the end of each problem is announced.
func (r record) merge(other record) record {
	switch {
	case r.Version.covers(other.Version):
		return r
	case other.Version.covers(r.Version):
		return other
	}
	added := byKey(other.Problems).without(byKey(r.Problems))
	return record{Version: r.Version.join(other.Version), Problems: slices.Concat(r.Problems, added)}
}

// settle returns the problems after two surveys in a row, and whether they need an announcement. A problem begins or
// ends only if both surveys agree, so that an election or a quick restart is not announced.
func (r record) settle(previous, current findings) (next findings, changed bool) {
	announced := byKey(r.Problems)
	next = findings{}
	for key, f := range previous {
		if _, known := announced[key]; known {
			next[key] = f
		}
	}
	for key, f := range current {
		_, known := announced[key]
		_, confirmed := previous[key]
		if known || confirmed {
			next[key] = f
		}
	}
	if len(next) == 0 && len(current) > 0 {
		return nil, false // it is too early to say that all is well
	}
	// Without a record, the last announcement may have been of an outage that a restart has ended.
	unknown := len(r.Version) == 0
	return next, unknown || len(next) != len(announced) || len(next.without(announced)) > 0
}

// An announcement is the standard input of the health hook.
type announcement struct {
	Cluster  string           `json:"cluster"`
	Node     cluster.NodeID   `json:"node"`
	Status   problem.Severity `json:"status"`
	Problems []finding        `json:"problems"`
	Begun    []finding        `json:"begun"`
	Ended    []finding        `json:"ended"`
}

func newAnnouncement(name string, node cluster.NodeID, last record, next findings) announcement {
	announced, all := byKey(last.Problems), next.without(nil)
	return announcement{
		Cluster: name, Node: node, Status: problemsOf(all).Severity(),
		Problems: all, Begun: next.without(announced), Ended: announced.without(next),
	}
}

func (a announcement) environment() []string {
	return []string{
		"HAWSER_HOOK_CLUSTER=" + oneLine(a.Cluster), "HAWSER_HOOK_NODE=" + string(a.Node),
		"HAWSER_HOOK_STATUS=" + string(a.Status), "HAWSER_HOOK_SUMMARY=" + a.summary(),
	}
}

// summary names an outage or, if there is none, a root cause.
func (a announcement) summary() string {
	if len(a.Problems) == 0 {
		return "all is well"
	}
	first := a.Problems[0].Problem
	causes, _ := problemsOf(a.Problems).Split()
	if a.Status != problem.Critical && len(causes) > 0 {
		first = causes[0]
	}
	text := oneLine(cmp.Or(first.Outage, first.Text))
	if len(a.Problems) > 1 {
		text += fmt.Sprintf(" (and %d more)", len(a.Problems)-1)
	}
	return text
}

// oneLine makes a text fit for a variable and for the subject of a mail. A problem can quote
// a client's or a file's name, and a NUL or a huge variable would keep the program from starting.
func oneLine(text string) string {
	printable := func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}
	return fmt.Sprintf("%.200s", strings.Map(printable, text))
}
