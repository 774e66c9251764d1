package migrate

import (
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/glob"
)

var featurePatterns = fsm.Feature{Name: "patterns with **, [!...] or character classes", Level: cluster.Level7}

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

// ChoosePatterns decides how the pass that follows last reads Exclude. Any node may run it, so
// the rules of rsync apply only from the level at which all nodes know them.
func (s *Spec) ChoosePatterns(level cluster.Level, last *Spec) error {
	s.RsyncPatterns = level >= featurePatterns.Level
	for _, pattern := range s.Exclude {
		floats := !strings.HasPrefix(pattern, "/") && strings.Contains(strings.TrimSuffix(pattern, "/"), "/")
		switch deep := strings.Contains(pattern, "**"); {
		case !s.RsyncPatterns && (deep || !glob.Portable(pattern)):
			return fsm.LevelError{Feature: featurePatterns}
		case s.RsyncPatterns && !last.RsyncPatterns && floats && !deep && slices.Contains(last.Exclude, pattern):
			// The same command would silently stop copying other directories.
			return cluster.EINVAL.Errorf("the last pass excluded %q only at the top of the source, and it now matches at any depth: write %q or %q",
				pattern, "/"+pattern, "**/"+pattern)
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
		return matchesAtLevel6(pattern, entry)
	})
}

// matchesAtLevel6 is the rule of the passes that began below level 7. A pattern with a slash before
// its end is matched against the whole path, and any other against the last name.
func matchesAtLevel6(pattern, entry string) bool {
	pattern = strings.TrimRight(pattern, "/")
	if !strings.Contains(pattern, "/") {
		entry = path.Base(entry)
	}
	matched, _ := path.Match(strings.TrimLeft(pattern, "/"), entry) // it was checked when the pass began
	return matched
}
