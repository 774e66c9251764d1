package webdataset

import (
	"archive/tar"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
)

const (
	tarBlock    = 512
	tarTrailer  = 2 * tarBlock
	tarNameSize = 100
)

// tarSize returns the exact space that a file takes in a GNU tar archive.
func tarSize(e entry) int64 {
	record := func(n int64) int64 { return tarBlock + (n+tarBlock-1)/tarBlock*tarBlock }
	if n := int64(len(e.path())); n > tarNameSize {
		return record(n+1) + record(e.Size)
	}
	return record(e.Size)
}

// writeTar archives files without their owners, modes and times.
func writeTar(w io.Writer, source string, files shardset.List[entry]) error {
	tw, buf, next := tar.NewWriter(w), make([]byte, 1<<20), files.Reader()
	for {
		e, err := next()
		if err == io.EOF {
			return tw.Close()
		} else if err != nil {
			return err
		}
		if err := appendFile(tw, source, e, buf); err != nil {
			return err
		}
	}
}

func appendFile(tw *tar.Writer, source string, e entry, buf []byte) error {
	// O_NONBLOCK: the file may have been replaced by a FIFO since the scan.
	f, err := os.OpenFile(source+"/"+e.path(), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := tw.WriteHeader(&tar.Header{Name: e.path(), Size: e.Size, Mode: 0o644, Format: tar.FormatGNU}); err != nil {
		return err
	}
	n, err := io.CopyBuffer(tw, io.LimitReader(f, e.Size), buf)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if n != e.Size || info.Size() != e.Size || info.ModTime().UnixNano() != e.ModTime {
		return fmt.Errorf("%q changed during packing; stop its writer, then pack into a new directory", f.Name())
	}
	return nil
}
