package migrate

import (
	"cmp"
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

// Inherit takes the options that describe the migration, and not just one pass, from the last pass.
// It adds that pass's patterns to those of s, except for the dropped ones: a forgotten pattern would
// publish what it has hidden, and replace or delete the cluster's own files there.
func (s *Spec) Inherit(last *Spec, dropped []string) error {
	if err := cmp.Or(s.InheritIDMaps(last.IDMaps), s.UseRsyncPatterns(last)); err != nil {
		return err
	}
	for _, pattern := range dropped {
		if slices.Contains(s.Exclude, pattern) {
			return cluster.EINVAL.Errorf("both --exclude and --drop-exclude name %q", pattern)
		}
	}
	s.Exclude = slices.Clone(s.Exclude)
	for _, pattern := range last.Exclude {
		if slices.Contains(dropped, pattern) {
			continue
		}
		if !last.RsyncPatterns {
			pattern = translateOldPattern(pattern)
		}
		if !slices.Contains(s.Exclude, pattern) {
			s.Exclude = append(s.Exclude, pattern)
		}
	}
	s.Rate, s.Parallel = cmp.Or(s.Rate, last.Rate), cmp.Or(s.Parallel, last.Parallel, DefaultParallel)
	return checkExclude(s.Exclude)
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
