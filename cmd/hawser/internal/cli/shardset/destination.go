// Package shardset has what the formats of `hawser dataset pack` share: a list of files that is
// sorted on disk, and an output directory in which each shard appears only when it is complete.
package shardset

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// StateName is the file that holds the plan's fingerprint. A running pack locks it.
	StateName = ".hawser-pack"
	// IndexName is the file that lists the shards. A pack writes it last.
	IndexName = "index.json"
)

// A Destination is a locked output directory.
type Destination struct {
	dir   *os.File
	info  fs.FileInfo
	state *os.File

	realPath string
	readers  Readers
	passed   map[string]bool // the directories that IncludePath has examined
}

// OpenDestination checks that source is a directory, and creates and locks path for its shards.
func OpenDestination(source, path string) (*Destination, error) {
	info, err := os.Stat(source)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", source)
	}
	if err := os.MkdirAll(path, 0o777); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	d := &Destination{dir: dir, readers: Readers{Audience: Everyone}, passed: map[string]bool{}}
	if d.realPath, err = realPath(path); err == nil {
		_, err = d.IncludePath(source)
	}
	if err == nil {
		err = d.lock()
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func (d *Destination) path(name string) string { return d.dir.Name() + "/" + name }

// Is reports whether info describes the destination, which may be inside the source.
func (d *Destination) Is(info fs.FileInfo) bool { return os.SameFile(info, d.info) }

// Close unlocks the directory.
func (d *Destination) Close() {
	_ = d.state.Close() // synced already, or nil
	_ = d.dir.Close()
}

func (d *Destination) lock() (err error) {
	if d.info, err = d.dir.Stat(); err != nil {
		return err
	}
	if _, err := os.Lstat(d.path(StateName)); err != nil {
		if err := d.requireEmpty("is not empty"); err != nil {
			return err
		}
	}
	if d.state, err = os.OpenFile(d.path(StateName), os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o666); err != nil {
		return err
	}
	if err := unix.Flock(int(d.state.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return fmt.Errorf("another process is packing into %s", d.dir.Name())
	} else if err != nil {
		return fmt.Errorf("failed to lock %s: %w", d.state.Name(), err)
	}
	return nil
}

// requireEmpty reports problem if the directory has more than the state file and temporary files.
func (d *Destination) requireEmpty(problem string) error {
	if _, err := d.dir.Seek(0, io.SeekStart); err != nil {
		return err
	}
	for {
		names, err := d.dir.Readdirnames(1)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if !strings.HasPrefix(names[0], StateName) && names[0] != "lost+found" {
			return fmt.Errorf("%s %s; pack into a new directory", d.dir.Name(), problem)
		}
	}
}

// Claim durably binds the directory to one plan, so that shards of different plans never mix.
// The destination must have been told of all the plan's entries.
func (d *Destination) Claim(fingerprint string) error {
	fingerprint = d.readers.fingerprint() + fingerprint
	old, err := io.ReadAll(io.LimitReader(d.state, int64(len(fingerprint))))
	if err != nil {
		return err
	}
	if string(old) != fingerprint {
		if err := d.requireEmpty("was packed with other options, or the source has changed since"); err != nil {
			return err
		}
		if _, err := d.state.WriteAt([]byte(fingerprint), 0); err != nil {
			return err
		}
	}
	return cmp.Or(d.state.Sync(), d.dir.Sync())
}

// Publish gives a file its name only once it is complete and durable. The temporary
// name is fixed, so that a resumed run reclaims the space that a crash left in use.
func (d *Destination) Publish(name string, write func(io.WriteSeeker) error) error {
	return d.publish(name, write, nil)
}

// publish is Publish, and passes the written file to amend, unless that is nil.
func (d *Destination) publish(name string, write func(io.WriteSeeker) error, amend func(*os.File) error) (err error) {
	temp := d.path(StateName + "." + name + ".tmp")
	defer func() {
		if err != nil {
			_ = os.Remove(temp) // the next run retries
			err = fmt.Errorf("failed to write %s: %w", name, err)
		}
	}()
	_ = os.Remove(temp) // O_EXCL reports a failure
	f, err := d.create(temp)
	if err != nil {
		return err
	}
	defer f.Close()
	buf := bufferedFile{bufio.NewWriterSize(f, 1<<20), f}
	if err := write(buf); err != nil {
		return err
	}
	err = buf.Flush()
	if err == nil && amend != nil {
		err = amend(f)
	}
	if err := cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(temp, d.path(name)); err != nil {
		return err
	}
	return d.dir.Sync()
}

// A bufferedFile flushes its buffer before it seeks.
type bufferedFile struct {
	*bufio.Writer
	file *os.File
}

func (b bufferedFile) Seek(offset int64, whence int) (int64, error) {
	if err := b.Flush(); err != nil {
		return 0, err
	}
	return b.file.Seek(offset, whence)
}
