package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const maxSymlinks = 40

type mount struct {
	device, point, fsType, source string
	options                       map[string]string
}

func (m mount) isNFS() bool { return m.fsType == "nfs" || m.fsType == "nfs4" }

func (m mount) has(option string) bool {
	_, ok := m.options[option]
	return ok
}

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// A mountTable has the topmost mount at each mount point.
type mountTable map[string]mount

// parseMounts reads the format of /proc/self/mountinfo.
func parseMounts(text string) mountTable {
	table := mountTable{}
	for line := range strings.SplitSeq(text, "\n") {
		before, after, _ := strings.Cut(line, " - ")
		head, tail := strings.Split(before, " "), strings.Split(after, " ")
		if len(head) < 6 || len(tail) < 3 {
			continue
		}
		m := mount{head[2], mountEscapes.Replace(head[4]), tail[0], mountEscapes.Replace(tail[1]), map[string]string{}}
		for option := range strings.SplitSeq(head[5]+","+tail[2], ",") {
			name, value, _ := strings.Cut(option, "=")
			m.options[name] = value
		}
		table[m.point] = m
	}
	return table
}

func (t mountTable) containing(path string) mount {
	for ; ; path = filepath.Dir(path) {
		if m, ok := t[path]; ok || path == "/" {
			return m
		}
	}
}

// find returns the mount of a path. It follows symbolic links only outside NFS, where a
// dead server cannot block it.
func (t mountTable) find(path string) (mount, error) {
	if !filepath.IsAbs(path) {
		dir, err := unix.Getwd() // os.Getwd would stat the directory
		if err != nil {
			return mount{}, err
		}
		path = dir + "/" + path
	}
	at, links := "/", 0
	for rest := strings.Split(path, "/"); len(rest) > 0; {
		at, rest = filepath.Join(at, rest[0]), rest[1:]
		if t.containing(at).isNFS() {
			continue
		}
		target, err := os.Readlink(at)
		if errors.Is(err, unix.EINVAL) {
			continue // not a link
		}
		if err != nil {
			return mount{}, errors.Unwrap(err)
		}
		if links++; links > maxSymlinks {
			return mount{}, unix.ELOOP
		}
		at, rest = filepath.Dir(at), slices.Concat(strings.Split(target, "/"), rest)
		if filepath.IsAbs(target) {
			at = "/"
		}
	}
	return t.containing(at), nil
}
