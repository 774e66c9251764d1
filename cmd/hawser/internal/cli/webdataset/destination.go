package webdataset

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

// stateName is the file that holds the plan's fingerprint. A running Pack locks it.
const stateName = ".hawser-pack"

// A destination is a locked output directory.
type destination struct {
	dir   *os.File
	info  fs.FileInfo
	state *os.File
}

func openDestination(path string) (*destination, error) {
	if err := os.MkdirAll(path, 0o777); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	d := &destination{dir: dir}
	if err := d.lock(); err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

func (d *destination) path(name string) string { return d.dir.Name() + "/" + name }

func (d *destination) close() {
	_ = d.state.Close() // synced already, or nil
	_ = d.dir.Close()
}

func (d *destination) lock() (err error) {
	if d.info, err = d.dir.Stat(); err != nil {
		return err
	}
	if _, err := os.Lstat(d.path(stateName)); err != nil {
		if err := d.requireEmpty("is not empty"); err != nil {
			return err
		}
	}
	if d.state, err = os.OpenFile(d.path(stateName), os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o666); err != nil {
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
func (d *destination) requireEmpty(problem string) error {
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
		if !strings.HasPrefix(names[0], stateName) && names[0] != "lost+found" {
			return fmt.Errorf("%s %s; pack into a new directory", d.dir.Name(), problem)
		}
	}
}

// claim durably binds the directory to one plan, so that shards of different plans never mix.
func (d *destination) claim(fingerprint string) error {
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

// has reports whether an earlier run finished the shard.
func (d *destination) has(s Shard) bool {
	info, err := os.Stat(d.path(s.Name))
	return err == nil && info.Mode().IsRegular() && info.Size() == s.Bytes
}

// publish gives a file its name only once it is complete and durable. The temporary
// name is fixed, so that a resumed run reclaims the space that a crash left in use.
func (d *destination) publish(name string, write func(io.Writer) error) (err error) {
	temp := d.path(stateName + "." + name + ".tmp")
	defer func() {
		if err != nil {
			_ = os.Remove(temp) // the next run retries
			err = fmt.Errorf("failed to write %s: %w", name, err)
		}
	}()
	_ = os.Remove(temp) // O_EXCL reports a failure
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	defer f.Close()
	buf := bufio.NewWriterSize(f, 1<<20)
	if err := write(buf); err != nil {
		return err
	}
	if err := cmp.Or(buf.Flush(), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(temp, d.path(name)); err != nil {
		return err
	}
	return d.dir.Sync()
}
