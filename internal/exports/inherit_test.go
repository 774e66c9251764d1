package exports

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// The volume 2 is placed at /v1/j, and the volume 3 at /v2/j.
var placedDirs = map[string]Dir{
	"/": Root, "/v1": rootDir(1), "/v1/j": {Volume: 1, Ino: 5}, "/v2": rootDir(2), "/v2/j": {Volume: 2, Ino: 5},
	"/v2/d": {Volume: 2, Ino: 6}, "/v3": rootDir(3), "/v3/d": {Volume: 3, Ino: 6},
}

func numberedPath(id cluster.VolumeID) string { return fmt.Sprint("/v", id) }

// placedTable parses an exports file about placedDirs.
func placedTable(t *testing.T, text string) *Table {
	t.Helper()
	entries, err := ParseFile([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	table := &Table{Junctions: NewJunctions(1, []Junction{
		{Parent: 1, Target: 2, Path: "/j", Dirs: []Dir{placedDirs["/v1/j"]}, Active: true},
		{Parent: 2, Target: 3, Path: "/j", Dirs: []Dir{placedDirs["/v2/j"]}, Active: true},
	})}
	for _, e := range entries {
		table.Exports = append(table.Exports, Export{Path: e.Path, Dir: placedDirs[e.Path], Rules: e.Rules})
	}
	return table
}

// TestWriteOutKeepsEveryRight compares the rule that each client gets in each directory of random
// tables before and after the upgrade. Every rule has its own anonuid.
func TestWriteOutKeepsEveryRight(t *testing.T) {
	f, random := newFixture(t, "*"), rand.New(rand.NewPCG(1, 2))
	clients := []string{"*", "192.0.2.0/24", "192.0.2.0/31", "192.0.2.1", "192.0.2.9", "gpu1.lab.example", "*.other.example", "@short"}
	ruleOf := func(table *Table, restricted map[cluster.VolumeID]bool, addr, name string) uint32 {
		dir := placedDirs[name]
		dirs := append([]Dir{dir, rootDir(dir.Volume)}, table.outer(dir.Volume, restricted)...)
		if x := f.Explain(t.Context(), table, netip.MustParseAddr(addr), dirs); x.Rule != nil {
			return x.Rule.Options.AnonUID
		}
		return 0
	}
	for range 300 {
		text, id := "", 0
		for _, name := range []string{"/", "/v1", "/v1/j", "/v2", "/v2/j", "/v2/d", "/v3", "/v3/d"} {
			for _, i := range random.Perm(len(clients))[:random.IntN(3)] {
				id++
				text += fmt.Sprintf("%s %s(anonuid=%d)\n", name, clients[i], id)
			}
		}
		before, after := placedTable(t, text), placedTable(t, "/ *")
		list, _, err := before.WriteOutInherited(numberedPath)
		if err != nil {
			t.Fatal(err)
		}
		stored := ""
		for _, e := range list {
			stored += e.Path + " " + strings.Join(Texts(e.Rules), " ") + "\n"
		}
		after.Exports = placedTable(t, stored).Exports
		for _, addr := range []string{"192.0.2.1", "192.0.2.3", "192.0.2.9", "198.51.100.1"} {
			for _, name := range []string{"/v1", "/v2", "/v2/d", "/v3", "/v3/d"} {
				if got, want := ruleOf(after, after.Restricted(), addr, name), ruleOf(before, nil, addr, name); got != want {
					t.Fatalf("%s gets rule %d in %s, and had rule %d. Before:\n%sAfter:\n%s", addr, got, name, want, text, stored)
				}
			}
		}
		if _, notices, err := after.WriteOutInherited(numberedPath); err != nil || len(notices) > 0 {
			t.Fatalf("a repetition gives %q, %v for:\n%s", notices, err, stored)
		}
	}
}

func TestAccessNotices(t *testing.T) {
	const outer = "/v1 192.0.2.0/24(rw)\n"
	for _, c := range []struct {
		before, after string
		want          []string
	}{
		{outer, outer + "/v3 192.0.2.1", []string{"lose access to /v3, unless another rule admits them: 192.0.2.0/24(rw)"}},
		{outer, outer + "/v2/d 192.0.2.1", []string{"lose access to /v2", "lose access to /v3"}},
		{outer, outer + "/v3 *(ro)", []string{"gain access to /v3: *(ro)"}},
		{"/ *\n/v3 a", "/ *", []string{"gain access to /v3: *"}},
		{"/v1 a\n/v2 b", "/v1 a c\n/v2 b", nil},
	} {
		if got := AccessNotices(placedTable(t, c.before), placedTable(t, c.after), numberedPath); !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("from %q to %q: got %q, want %q", c.before, c.after, got, c.want)
		}
	}
}

// TestWiderMissesNoGain compares random lists of rules. If any client gains some access, Wider must name a
// rule. It must name none for equal lists.
func TestWiderMissesNoGain(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	clients, options := []string{"*", "192.0.2.0/24", "192.0.2.0/31", "192.0.2.1", "192.0.2.9"}, []string{"ro", "rw", "rw,no_root_squash"}
	draw := func() (rules []Rule) {
		for range random.IntN(4) {
			rule, err := ParseRule(clients[random.IntN(len(clients))] + "(" + options[random.IntN(len(options))] + ")")
			if err != nil {
				t.Fatal(err)
			}
			rules = append(rules, rule)
		}
		return rules
	}
	for range 3000 {
		next, old := draw(), draw()
		if wider := Wider(old, old); len(wider) > 0 {
			t.Fatalf("%v is wider than itself: %v", old, wider)
		}
		for _, addr := range []string{"192.0.2.0", "192.0.2.1", "192.0.2.3", "192.0.2.9", "198.51.100.1"} {
			matches := func(r Rule) bool { return r.kind == kindAnyone || r.network.Contains(netip.MustParseAddr(addr)) }
			i, j := slices.IndexFunc(next, matches), slices.IndexFunc(old, matches)
			gains := i >= 0 && (j < 0 || !next[i].Options.within(&old[j].Options))
			if gains && len(Wider(next, old)) == 0 {
				t.Fatalf("%s gains access from %v to %v", addr, old, next)
			}
		}
	}
}
