package exports

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// Below feature level 11, a volume in a junction inherited exports although it had its own, and a rule
// admitted RDMA clients unless it had no_rdma. This file rewrites the rules of such a cluster so that
// they grant the same today.

// WriteOutInherited returns t's exports with the rules that each restricted volume would inherit if no
// volume were restricted. It also describes the rules that it has added. A repetition adds nothing.
func (t *Table) WriteOutInherited(pathOf func(cluster.VolumeID) string) (_ []Export, notices []string, err error) {
	next := *t
	rulesOf := t.rootRules(nil)
	for _, id := range slices.Sorted(maps.Keys(next.Restricted())) {
		own := cmp.Or(exportOf(t.Exports, rootDir(id)), &Export{Path: pathOf(id), Dir: rootDir(id)})
		rules := slices.Clone(own.Rules)
		for _, r := range rulesOf(id) {
			rules = appendLast(rules, r)
		}
		added := rules[len(own.Rules):]
		if len(added) == 0 {
			continue
		}
		if next.Exports, err = next.Add(Export{Path: own.Path, Dir: own.Dir, Rules: added}); err != nil {
			return nil, nil, err
		}
		notices = append(notices, fmt.Sprintf("%s no longer inherits exports, so these rules were added to its own: %s",
			QuotePath(own.Path), strings.Join(Texts(added), " ")))
	}
	return next.Exports, notices, nil
}

// appendLast adds r to an export's rules so that it applies only to the clients that match no other.
func appendLast(rules []Rule, r Rule) []Rule {
	if slices.ContainsFunc(rules, r.coveredBy) {
		return rules
	}
	if slices.ContainsFunc(rules, func(other Rule) bool { return r.Precedes(&other) && r.mayShareClients(&other) }) {
		r.Options.Fallback, r.written = true, strings.TrimPrefix(r.written+",fallback", ",")
	}
	return append(rules, r)
}

// needsRDMAOption reports whether the options admitted more RDMA clients below feature level 11 than they do today.
func (o *Options) needsRDMAOption() bool {
	_, sys := o.For(Sys)
	_, none := o.For(None)
	return o.RDMA == RDMAUnstated && o.Secure && (o.InsecureLocks || o.Transports.Allows(Plain) && (sys || none))
}

// WriteOutRDMA returns t's exports with the option rdma in each rule that needs it, and describes the changes.
func (t *Table) WriteOutRDMA() (list []Export, notices []string, err error) {
	for _, e := range t.Exports {
		e.Rules = slices.Clone(e.Rules)
		for i, r := range e.Rules {
			if !r.Options.needsRDMAOption() {
				continue
			}
			r.written = strings.TrimPrefix(r.written+",rdma", ",")
			if e.Rules[i], err = ParseRule(r.String()); err != nil {
				return nil, nil, fmt.Errorf("%s: %w", QuotePath(e.Path), err)
			}
			notices = append(notices, fmt.Sprintf("%s %s has gained the option rdma, which keeps its RDMA clients admitted", QuotePath(e.Path), r))
		}
		list = append(list, e)
	}
	return list, notices, nil
}
