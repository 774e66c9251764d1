package migrate

import (
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// A pass that release 0.3 has begun lacks Spec.RsyncPatterns, and keeps the meaning that its patterns had then.

// UseRsyncPatterns gives the patterns of a new pass the meaning that they have in rsync. It refuses a pattern
// that had another meaning in the last pass, because the same command would silently stop copying other directories.
func (s *Spec) UseRsyncPatterns(last *Spec) error {
	s.RsyncPatterns = true
	if last.RsyncPatterns {
		return nil
	}
	for _, pattern := range s.Exclude {
		floats := !strings.HasPrefix(pattern, "/") && strings.Contains(strings.TrimSuffix(pattern, "/"), "/")
		if floats && !strings.Contains(pattern, "**") && slices.Contains(last.Exclude, pattern) {
			return cluster.EINVAL.Errorf("the last pass excluded %q only at the top of the source, and it now matches at any depth: write %q or %q",
				pattern, "/"+pattern, "**/"+pattern)
		}
	}
	return nil
}

// translateOldPattern returns the pattern of rsync that matches what an old pattern did.
func translateOldPattern(pattern string) string {
	pattern = strings.TrimRight(pattern, "/")
	if strings.Contains(pattern, "/") {
		return "/" + strings.TrimLeft(pattern, "/")
	}
	return pattern
}

// matchesOldPattern matches a pattern with a slash before its end against the whole path of an
// entry, and any other pattern against the last name.
func matchesOldPattern(pattern, entry string) bool {
	pattern = strings.TrimRight(pattern, "/")
	if !strings.Contains(pattern, "/") {
		entry = path.Base(entry)
	}
	matched, _ := path.Match(strings.TrimLeft(pattern, "/"), entry) // it was checked when the pass began
	return matched
}
