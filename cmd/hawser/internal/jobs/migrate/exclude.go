package migrate

import (
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/glob"
)

func checkExclude(patterns []string) error {
	if len(strings.Join(patterns, " ")) > maxExcludeBytes {
		return cluster.EINVAL.Errorf("the patterns of --exclude are limited to %d bytes", maxExcludeBytes)
	}
	for _, pattern := range patterns {
		if err := glob.CheckPath(pattern); err != nil {
			return cluster.EINVAL.Errorf("%q is not a valid pattern for --exclude: %v", pattern, err)
		}
	}
	return nil
}

// excludes reports whether a pattern matches the entry name of the directory dir, which is relative to the root.
func (s *Spec) excludes(dir, name string, t cluster.FileType) bool {
	if len(s.Exclude) == 0 {
		return false
	}
	entry := path.Join(dir, name)
	return slices.ContainsFunc(s.Exclude, func(pattern string) bool {
		if s.RsyncPatterns {
			return glob.MatchPath(pattern, entry, t == cluster.TypeDirectory)
		}
		return matchesOldPattern(pattern, entry)
	})
}
