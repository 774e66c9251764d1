package faulttest

import (
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/hawserfs/hawser/internal/problem"
)

// reportWithin is how long a client may be unable to work before health must say so.
const reportWithin = 5 * time.Second

// checkHealth checks the report of every running node if some client cannot work. Every
// node can know that: it either hears of the cause, or misses the nodes that would tell it.
func (c *testCluster) checkHealth() {
	c.t.Helper()
	i := slices.IndexFunc(c.load.clients, func(m *mount) bool { return m.progress().waiting() > reportWithin })
	if i < 0 || c.unobserved {
		return
	}
	stuck := c.load.clients[i]
	for _, m := range c.running() {
		r := m.health()
		if r.Status == problem.OK {
			c.fail("%s reports that all is well, but %s does not work: %s", m, stuck, stuck.progress())
		}
		if !slices.ContainsFunc(slices.Concat(r.Critical, r.Problems), func(text string) bool { return c.blames(m, text) }) {
			c.fail("%s names no node or link at fault, and %s does not work: %s", m, stuck, stuck.progress())
		}
	}
}

// blames reports whether a sentence of reporter names an injected fault: a node that is
// down, is frozen or has a bad disk, or a broken link. One end stands for a link if the other end is
// the reporter, or if the link keeps that end out of every majority.
func (c *testCluster) blames(reporter *machine, text string) bool {
	words := strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	named := func(m *machine) bool { return slices.Contains(words, string(m.name)) }
	majorities := c.majorities(c.running())
	for _, a := range c.machines {
		if !named(a) {
			continue
		}
		if a.node == nil || a.frozen() || !a.store.works() || !a.data.works() || !a.reachesClients() {
			return true
		}
		excluded := len(majorities) > 0 && !slices.ContainsFunc(majorities, func(set []*machine) bool { return slices.Contains(set, a) })
		for _, b := range c.machines {
			if (c.broken(a, b) || c.broken(b, a)) && (named(b) || b == reporter || excluded) {
				return true
			}
		}
	}
	return false
}
