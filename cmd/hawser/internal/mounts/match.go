package mounts

import (
	"path/filepath"
	"slices"
	"strings"
)

// A Match is a directory on a mounted disk. The directory need not exist.
type Match struct {
	Path string
	// Identity is equal for two paths that lead to the same directory, because a disk is mounted twice.
	Identity string
}

// Match returns the directories that an absolute, clean pattern selects, sorted by path. A disk must be mounted at or below
// the pattern's last element with a *, so an empty mount point never matches. Neither does any mount of the root
// file system. Match reads no directory of a disk, which might hang.
func (t Table) Match(pattern string) (matches []Match) {
	written := filepath.Dir(pattern[:strings.IndexByte(pattern, '*')+1])
	actual := resolve(written) // the table has no symbolic links
	wanted := strings.Split(strings.TrimPrefix(pattern[len(written):], "/"), "/")
	for point := range t {
		below, ok := strings.CutPrefix(point, strings.TrimSuffix(actual, "/")+"/")
		depth := strings.Count(below, "/") + 1
		if !ok || below == "" || depth > len(wanted) {
			continue
		}
		rest := filepath.Join(wanted[depth:]...)
		fits, _ := filepath.Match(filepath.Join(wanted[:depth]...), below) // a malformed pattern matches nothing
		m := t[point]
		topmost := t.containing(filepath.Join(point, rest)).Point == point
		isDisk := m.Device != t["/"].Device && m.Type != "autofs" && !m.IsNFS()
		if fits && !strings.Contains(rest, "*") && topmost && isDisk {
			matches = append(matches, Match{Path: filepath.Join(written, below, rest), Identity: m.Device + filepath.Join(m.Root, rest)})
		}
	}
	slices.SortFunc(matches, func(a, b Match) int { return strings.Compare(a.Path, b.Path) })
	return matches
}
