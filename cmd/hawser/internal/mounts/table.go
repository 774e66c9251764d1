// Package mounts tells which file system a path is on, and which one it should be on.
package mounts

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const maxSymlinks = 40

// A Mount is a file system at a mount point.
type Mount struct {
	Device, Point, Type, Source string
	Root                        string            // the directory of the file system that appears at Point
	Options                     map[string]string // those of the mount and of its file system
	ReadOnly                    bool              // this mount is, whatever its file system is
}

// IsNFS reports whether this is an NFS mount.
func (m Mount) IsNFS() bool { return m.Type == "nfs" || m.Type == "nfs4" }

// Has reports whether the mount has an option.
func (m Mount) Has(option string) bool {
	_, ok := m.Options[option]
	return ok
}

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// A Table has the topmost mount at each mount point.
type Table map[string]Mount

// Read returns the mounts of this process.
func Read() (Table, error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	return Parse(string(text)), err
}

// Parse reads the format of /proc/self/mountinfo.
func Parse(text string) Table {
	table := Table{}
	for line := range strings.SplitSeq(text, "\n") {
		before, after, _ := strings.Cut(line, " - ")
		head, tail := strings.Split(before, " "), strings.Split(after, " ")
		if len(head) < 6 || len(tail) < 3 {
			continue
		}
		m := Mount{
			Device: head[2], Root: mountEscapes.Replace(head[3]), Point: mountEscapes.Replace(head[4]), Type: tail[0], Source: mountEscapes.Replace(tail[1]),
			Options: parseOptions(head[5] + "," + tail[2]), ReadOnly: strings.HasPrefix(head[5], "ro"),
		}
		table[m.Point] = m
	}
	return table
}

func parseOptions(list string) map[string]string {
	options := map[string]string{}
	for option := range strings.SplitSeq(list, ",") {
		name, value, _ := strings.Cut(option, "=")
		options[name] = value
	}
	return options
}

func (t Table) containing(path string) Mount {
	for ; ; path = filepath.Dir(path) {
		if m, ok := t[path]; ok || path == "/" {
			return m
		}
	}
}

// Find returns the mount of a path. It follows symbolic links only outside NFS, where a
// dead server cannot block it.
func (t Table) Find(path string) (Mount, error) {
	if !filepath.IsAbs(path) {
		dir, err := unix.Getwd() // os.Getwd would stat the directory
		if err != nil {
			return Mount{}, err
		}
		path = dir + "/" + path
	}
	at, links := "/", 0
	for rest := strings.Split(path, "/"); len(rest) > 0; {
		at, rest = filepath.Join(at, rest[0]), rest[1:]
		if t.containing(at).IsNFS() {
			continue
		}
		target, err := os.Readlink(at)
		if errors.Is(err, unix.EINVAL) {
			continue // not a link
		}
		if err != nil {
			return Mount{}, errors.Unwrap(err)
		}
		if links++; links > maxSymlinks {
			return Mount{}, unix.ELOOP
		}
		at, rest = filepath.Dir(at), slices.Concat(strings.Split(target, "/"), rest)
		if filepath.IsAbs(target) {
			at = "/"
		}
	}
	return t.containing(at), nil
}

// SourceDevice returns the number of the block device that is mounted at or above a path. It is for a
// file system, such as Btrfs, that has a number of its own and names its device only in the table.
func (t Table) SourceDevice(path string) (device uint64, ok bool) {
	m, err := t.Find(path)
	if err != nil || !filepath.IsAbs(m.Source) {
		return 0, false
	}
	var st unix.Stat_t
	err = unix.Stat(m.Source, &st)
	return st.Rdev, err == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK
}
