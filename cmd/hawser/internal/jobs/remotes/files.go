package remotes

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
)

// maxFileSize limits a file with credentials, in bytes.
const maxFileSize = 1 << 20

// readFile reads a file that a remote names. Its contents go to a server that the remote names too, so without
// p.Directories, an admin token would give access to every file of the node.
func (p *Pool) readFile(path string) ([]byte, error) {
	for _, dir := range p.Directories {
		if name, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(name) {
			return readWithin(dir, name)
		}
	}
	return nil, fmt.Errorf("this node may not read %q: add its directory to remotes.directories in every node's configuration, and restart them; for stopped nodes, use --remotes-dir", path)
}

// readWithin follows only the symbolic links that stay within dir.
func readWithin(dir, name string) ([]byte, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return nil, fmt.Errorf("in %s: %w", dir, err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxFileSize {
		return nil, fmt.Errorf("%s must be a regular file of at most 1 MiB", f.Name())
	}
	return io.ReadAll(io.LimitReader(f, maxFileSize))
}
