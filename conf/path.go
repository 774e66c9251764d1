package conf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/userdb"
)

const typographicQuotes = "“”„‘’"

var (
	shellSyntax  = regexp.MustCompile(`(^|/)\$[A-Za-z_]|\$[{(]|\*`)
	severalPaths = regexp.MustCompile(`[\s;:]/|^[-\[]/`)
)

// path expands a path setting. The first release took paths literally; if that
// path exists it stays in use, so that an upgrade never abandons stored data.
func (l *loader) path(f *Field, n *yaml.Node) (string, error) {
	path, err := expandPath(strings.TrimSpace(n.Value))
	old := oldText(n)
	if err == nil && path == old {
		if f.Path == "node.disks" && !filepath.IsAbs(path) {
			l.warn(f.Path, "lists the relative path %q, which depends on the server's working directory (/ under systemd): write the full path", path)
		}
		return path, nil
	}
	probe := old
	switch {
	case f.Path == "node.disks":
		dirs, _ := splitDisks([]string{old})
		probe = dirs[0]
	case f.Path == "listen.admin" && strings.Contains(old, "/"):
		probe = filepath.Dir(old) // the socket exists only while the node runs
	}
	if _, statErr := os.Lstat(probe); statErr != nil {
		return path, err
	}
	if abs, err := filepath.Abs(old); err == nil && !filepath.IsAbs(old) {
		l.warn(f.Path, "is %q, but the existing path %q stays in use: set it to that path", n.Value, abs)
	}
	return old, nil
}

// oldText returns a scalar as the first release read it: converted to its YAML
// type and printed again, which turns 010 into 8 and 1.10 into 1.1.
func oldText(n *yaml.Node) string {
	var v any
	if err := n.Decode(&v); err != nil {
		return n.Value
	}
	if f, ok := v.(float64); ok {
		return strconv.FormatFloat(f, 'f', -1, 64)
	}
	return fmt.Sprint(v)
}

// isPattern reports whether an item of node.disks is a pattern. Releases up to 0.5 accepted a * only in the name
// of an existing directory, which therefore keeps that meaning. The exception is an empty directory below one named *,
// which is what `mkdir -p` makes of a pattern.
func isPattern(item string) bool {
	if !strings.Contains(item, "*") {
		return false
	}
	dirs, _ := splitDisks([]string{item})
	if _, err := os.Lstat(dirs[0]); err != nil {
		return true
	}
	if !slices.Contains(strings.Split(dirs[0], "/"), "*") {
		return false
	}
	entries, err := os.ReadDir(dirs[0])
	return err == nil && len(entries) == 0
}

// diskPattern validates and cleans a pattern of node.disks.
func diskPattern(item string) (string, error) {
	dirs, _ := splitDisks([]string{item})
	pattern, class := dirs[0], item[len(dirs[0]):]
	switch {
	case strings.ContainsAny(pattern, `?[]{}\$`), strings.Contains(pattern, "**"):
		return "", errors.New("the only wildcard is *, which stands for a part of one name")
	case severalPaths.MatchString(pattern):
		return "", errors.New("must be one local path: separate list items with commas")
	case !filepath.IsAbs(pattern), slices.Contains(strings.Split(pattern, "/"), ".."):
		return "", errors.New("a pattern must be a full path, such as /disks/*/hawser")
	case isDeviceName(pattern):
		return "", errors.New("a pattern matches mount points and not devices: write one such as /disks/*/hawser")
	}
	return filepath.Clean(pattern) + class, nil
}

// expandPath replaces a leading ~ or ~USER, and rejects other shell syntax.
func expandPath(path string) (string, error) {
	const literal = " (to use this exact name, create it first)"
	switch {
	case shellSyntax.MatchString(path):
		return "", errors.New("variables and wildcards are not expanded: write the full path" + literal)
	case severalPaths.MatchString(path):
		return "", errors.New("must be one local path: separate list items with commas" + literal)
	case strings.IndexAny(path, typographicQuotes+`"'`) == 0:
		return "", errors.New("the quotes would be part of the path: remove them" + literal)
	case !strings.HasPrefix(path, "~"):
		return path, nil
	}
	name, rest, _ := strings.Cut(path[1:], "/")
	home, err := homeDir(name)
	if err != nil {
		return "", fmt.Errorf("cannot expand ~%s (%w): write the full path", name, err)
	}
	return filepath.Join(home, rest), nil
}

func homeDir(name string) (string, error) {
	if name == "" {
		return os.UserHomeDir()
	}
	u, err := userdb.System().Lookup(name)
	if err != nil {
		return "", err
	}
	return u.HomeDir, nil
}
