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
}

var targets = []target{
	// Read leases and read indexes.
	{dir: "internal/readlease", code: "*.go"},
	{dir: "cluster/group", code: "leasegate.go leasegrant.go leaseread.go readindex.go"},

	// Clients' state and grace periods.
	{dir: "nfsd/state", code: "*.go", users: []string{"nfsd/nfs4"}},
	{dir: "nfsd/nfs4", code: "grace.go redirect.go"},
	{dir: "nfsd/internal/nlm", code: "grace.go"},
	{dir: "cluster/fsm/registry", code: "grace.go"},
	{dir: "cmd/hawser/internal/server/failover", code: "grace.go lockhosts.go holders.go"},

	// Locks, fencing, the scopes of commands, and deletions.
	{dir: "cluster/fsm", code: "writercmd.go"},
	{dir: "cluster/fsm/volume", code: `lock.go lockstore.go state.go statestore.go delegation.go clients.go holders.go
		commit.go keyfence.go layout.go layoutstore.go unlinked.go deletion.go deletionguard.go ifunchanged.go purge.go
		bin.go scope.go`},
	{dir: "cmd/hawser/internal/jobs/lifecycle", code: "delete.go grace.go net.go protect.go purge.go"},
	{dir: "cmd/hawser/internal/jobs/safety", code: "safety.go", users: []string{"cmd/hawser/internal/jobs/lifecycle"}},
	{dir: "datastore/collect", code: "collect.go"},

	// The lending of buffers.
	{dir: "vfs", code: "dirtymemory.go segment.go:lend flush.go:flushAcquired read.go:reset writebuffer.go:stream"},
}

// chooseTargets returns the targets of some directories, or all targets if there are no directories.
func chooseTargets(dirs []string) (chosen []target, err error) {
	if len(dirs) == 0 {
		return targets, nil
	}
	for _, dir := range dirs {
		i := slices.IndexFunc(targets, func(t target) bool { return t.dir == filepath.Clean(dir) })
		if i < 0 {
			return nil, fmt.Errorf("%s is not among the targets in tools/mutate/targets.go", dir)
		}
		chosen = append(chosen, targets[i])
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

// listPath returns the path of the list for one of the target's files, in a directory of lists.
func (t target) listPath(lists, file string) string {
	return filepath.Join(lists, strings.ReplaceAll(t.dir, "/", "-"), strings.TrimSuffix(file, ".go")+".txt")
}
