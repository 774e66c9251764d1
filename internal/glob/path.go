package glob

import (
	"errors"
	"strings"
)

// CheckPath is Check for a pattern of MatchPath.
func CheckPath(pattern string) error {
	if pattern == "!" || strings.HasPrefix(pattern, "- ") || strings.HasPrefix(pattern, "+ ") {
		return errors.New("the filter rules of rsync are not supported: give only a pattern")
	}
	if strings.Contains(pattern, "****") {
		return errors.New("it has more than three stars in a row")
	}
	for name := range strings.SplitSeq(strings.TrimPrefix(strings.TrimSuffix(pattern, "/"), "/"), "/") {
		if name == "" || name == "." || name == ".." {
			return errors.New("no path has an empty name, . or ..: write /a/b for a path from the root")
		}
		if err := Check(name); err != nil {
			return err
		}
	}
	return nil
}

// MatchPath reports whether a pattern matches a clean path below some root, such as "a/b", by the
// rules of rsync's --exclude. A leading slash ties the pattern to the root, and without one it matches
// the last names of the path. A trailing slash matches only directories, and a trailing /*** matches a
// directory as well as its contents.
func MatchPath(pattern, path string, isDir bool) bool {
	pattern, wantsDir := strings.CutSuffix(pattern, "/")
	switch {
	case wantsDir && !isDir:
		return false
	case !strings.Contains(pattern, "/") && !strings.Contains(pattern, "**"):
		return Match(pattern, path[strings.LastIndexByte(path, '/')+1:])
	case !strings.HasPrefix(pattern, "/") && !strings.HasPrefix(pattern, "**"):
		pattern = "**/" + pattern
	}
	return Match(pattern, "/"+path) || isDir && strings.HasSuffix(pattern, "/***") && Match(pattern, "/"+path+"/")
}
