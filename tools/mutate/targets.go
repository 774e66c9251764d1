package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// A target is the code of one package that decides safety.
type target struct {
	dir string
	// code lists patterns of file names. After a colon, a pattern may name a single function.
	code string
	// users lists other packages whose tests also count.
	users []string
	// changed replaces code in a run for the changes since a commit. It has the changed lines by file name.
	changed map[string][]span
}

var targets = []target{
	// Read leases and read indexes.
	{dir: "internal/readlease", code: "*.go"},
	{dir: "cluster/group", code: "leasegate.go leasegrant.go leaseread.go readindex.go"},

	// Clients' state and grace periods.
	{dir: "nfsd/state", code: "*.go", users: []string{"nfsd/nfs4"}},
	{dir: "nfsd/nfs4", code: "grace.go"},
	{dir: "nfsd/internal/nlm", code: "grace.go"},
	{dir: "cluster/fsm/registry", code: "grace.go"},
	{dir: "cmd/hawser/internal/parts/failover", code: "grace.go lockhosts.go holders.go"},

	// Locks, fencing, the scopes of commands, and deletions.
	{dir: "cluster/fsm", code: "writercmd.go"},
	{dir: "cluster/fsm/volume", code: `lock.go lockstore.go state.go statestore.go delegation.go clients.go holders.go
		commit.go keyfence.go layout.go layoutstore.go unlinked.go deletion.go deletionguard.go ifunchanged.go purge.go
		bin.go scope.go`},
	{dir: "cmd/hawser/internal/jobs/lifecycle", code: "delete.go grace.go net.go protect.go purge.go"},
	{dir: "cmd/hawser/internal/jobs/safety", code: "safety.go", users: []string{"cmd/hawser/internal/jobs/lifecycle"}},
	{dir: "datastore/collect", code: "collect.go"},

	// The joining of WRITEs, and the lending of buffers.
	{dir: "vfs", code: "join.go commit.go read.go:reset"},
}

// safetyTrees has the packages that store, delete, lock or admit. It names whole trees, so that a new package is
// covered unless someone adds it to outsideSafety.
var safetyTrees = []string{
	"cluster/...", "datastore/...", "internal/...", "nfsd/...", "vfs/...",
	"cmd/hawser/internal/api", "cmd/hawser/internal/csidriver", "cmd/hawser/internal/jobs/...", "cmd/hawser/internal/server/...",
	"cmd/hawser/internal/parts/...", "cmd/hawser/internal/apply", "cmd/hawser/internal/cli/offline", "cmd/hawser/internal/cli/tree",
}

// outsideSafety has the packages in safetyTrees that only serve tests, measure or report.
var outsideSafety = []string{
	"internal/testutil/...", "internal/mutation", "datastore/internal/memstore", "nfsd/client/...", "nfsd/nfs4/nfs4test", "nfsd/internal/rpcrdma/requester",
	"vfs/memfs", "vfs/vfstest", "cmd/hawser/internal/jobs/jobtest", "cmd/hawser/internal/jobs/check/checktest",
	"cmd/hawser/internal/server/faulttest", "cmd/hawser/internal/server/nodetest",
	"cmd/hawser/internal/parts/eventlog", "cmd/hawser/internal/parts/monitor",
	"cluster/meter", "internal/activity", "internal/event", "internal/optrace", "internal/problem", "nfsd/nfs4/internal/reference",
}

func decidesSafety(dir string) bool {
	return matchesAny(safetyTrees, dir) && !matchesAny(outsideSafety, dir)
}

// matchesAny reports whether one of some patterns names a directory. DIR/... names DIR and all directories below it.
func matchesAny(patterns []string, dir string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		pattern = filepath.Clean(pattern)
		prefix, isTree := strings.CutSuffix(pattern, "...")
		return dir == pattern || isTree && strings.HasPrefix(dir+"/", prefix)
	})
}

func findTarget(dir string) (_ target, found bool) {
	i := slices.IndexFunc(targets, func(t target) bool { return t.dir == filepath.Clean(dir) })
	if i < 0 {
		return target{}, false
	}
	return targets[i], true
}

// chooseTargets returns the targets of some directories, or all targets if there are no directories.
func chooseTargets(dirs []string) (chosen []target, err error) {
	if len(dirs) == 0 {
		return targets, nil
	}
	for _, dir := range dirs {
		t, found := findTarget(dir)
		if !found {
			return nil, fmt.Errorf("%s is not among the targets in tools/mutate/targets.go: add it, or mutate its changes with SINCE=COMMIT", dir)
		}
		chosen = append(chosen, t)
	}
	return chosen, nil
}

// selectors returns the entries of the target's code that select a function of a file.
func (t target) selectors(file, function string) []string {
	return slices.DeleteFunc(strings.Fields(t.code), func(entry string) bool {
		pattern, only, _ := strings.Cut(entry, ":")
		matches, _ := filepath.Match(pattern, file) // a malformed pattern selects nothing, which instrument reports
		return !matches || only != "" && only != function
	})
}

// instruments reports whether a function of a file gets probes. All functions of a changed file do, because
// the names of its mutants must not depend on which lines have changed.
func (t target) instruments(file, function string) bool {
	return len(t.changed[file]) > 0 || len(t.selectors(file, function)) > 0
}

// skips reports whether a mutant lies outside the changed lines of a target that has some.
func (t target) skips(m mutant) bool {
	return t.changed != nil && !slices.ContainsFunc(t.changed[m.file], m.lines.overlaps)
}

// listPath returns the path of the list for one of the target's files, in a directory of lists.
func (t target) listPath(lists, file string) string {
	return filepath.Join(lists, strings.ReplaceAll(t.dir, "/", "-"), strings.TrimSuffix(file, ".go")+".txt")
}
