package migrate

import (
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/textfile"
)

// blanks are the characters that editors and reports leave around a path.
const blanks = " \t\u00a0"

// ParseList returns the paths of a list of changes, relative to the root of a source. They are separated by
// NUL bytes if there are any, and otherwise by line ends of any kind. An absolute path must lie within the source.
//
// The blanks around a line can be padding, or part of a name. Such a line yields both paths.
func ParseList(text string, l source.Location) (paths []source.Name, _ error) {
	text = textfile.Decode([]byte(text))
	separators, padding := "\r\n", blanks
	if strings.Contains(text, "\x00") {
		separators, padding = "\x00", ""
	}
	root := strings.TrimSuffix(l.Directory(), "/") + "/"
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(separators, r) }) {
		trimmed := strings.Trim(line, padding)
		if trimmed == "" {
			continue
		}
		name, ok := pathBelow(root, trimmed)
		if !ok {
			return nil, cluster.EINVAL.Errorf("the list has %.300q: each path must lie within %s, and must not contain ..", line, root)
		}
		paths = append(paths, name)
		if literal, ok := pathBelow(root, line); ok && literal != name {
			paths = append(paths, literal)
		}
	}
	if len(paths) == 0 {
		return nil, cluster.EINVAL.Errorf(`the list is empty: if nothing has changed, list only "."`)
	}
	return paths, nil
}

// pathBelow returns a path of a list relative to root, and whether it lies there.
func pathBelow(root, listed string) (source.Name, bool) {
	name := path.Clean(strings.TrimPrefix(listed+"/", root))
	return source.Name(name), isListPath(name) && !slices.Contains(strings.Split(listed, "/"), "..")
}

// isPadded reports whether a name of the directory is probably in the list only because of the blanks around a line.
func (d *directory) isPadded(name source.Name) bool {
	trimmed := source.Name(strings.Trim(string(name), blanks))
	return trimmed != name && (trimmed == "" || d.listedScope(d.pathOf(trimmed)) != notListed)
}
