package diskcache

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/cacheindex"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

const (
	// Subdir is the only entry of the configured directory that the cache uses.
	Subdir = "hawser-cache"

	block      = blobcache.Block
	buckets    = 256
	suffix     = ".blk"
	nameFormat = "%x-%x-%x-%x-%x" + suffix
)

var (
	errCorrupt = errors.New("checksum mismatch")
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// storage is the I/O of a Cache. Only read may be called concurrently with other methods.
type storage interface {
	// open locks the storage and lists its ranges until found returns false.
	open(found func(r cacheindex.Range, pinUntil time.Time) bool) error
	close()
	// read fills dst with whole blocks of r, from offset off of the blob.
	read(r cacheindex.Range, off uint32, dst []byte) error
	write(r cacheindex.Range, p []byte) error
	// unconfirmed counts the ranges that were written since the last confirm, and that open would not list.
	unconfirmed() int
	confirm() error
	pin(r cacheindex.Range, until time.Time) error
	remove(r cacheindex.Range) error
	nearlyFull() bool
}

// files stores each range as BUCKET/OWNER-GROUP-BLOB-START-END.blk: its bytes, then a
// little-endian CRC32C per block. A checksum also covers the file's name and the block's
// position, so no range needs syncing: a torn or misplaced block is a miss.
// A modification time in the future is the end of a pin.
type files struct {
	root, nodeDir string
	clusterID     string
	owner         uint64 // hash of the format version, the cluster's identity and the lineage
	lock          *os.File

	history
	provisional []string // paths; see history.go
}

func newFiles(cfg Config, clusterID string) *files {
	return &files{root: filepath.Join(cfg.Dir, Subdir), nodeDir: cfg.NodeDir, clusterID: clusterID}
}

func (s *files) bucket(i uint64) string { return filepath.Join(s.root, fmt.Sprintf("%02x", i%buckets)) }

func (s *files) path(r cacheindex.Range) string {
	return s.bucket(uint64(r.Blob)) + "/" + fmt.Sprintf(nameFormat, s.owner, uint32(r.Group), uint64(r.Blob), r.Off, r.End)
}

// parse reports false for a file that this cache would not have written.
func (s *files) parse(path string) (r cacheindex.Range, ok bool) {
	var owner uint64
	_, err := fmt.Sscanf(filepath.Base(path), nameFormat, &owner, &r.Group, &r.Blob, &r.Off, &r.End)
	return r, err == nil && path == s.path(r) && r.Off < r.End && r.Off%block == 0 &&
		r.Off/cacheindex.Frame == (r.End-1)/cacheindex.Frame
}

func blocks(n uint32) uint32 { return (n + block - 1) / block }

func fileSize(r cacheindex.Range) uint32 { return r.Len() + crc32.Size*blocks(r.Len()) }

// checksums returns the checksums of p, which starts at offset off of the blob.
func checksums(path string, off uint32, p []byte) []byte {
	seed := crc32.Checksum([]byte(filepath.Base(path)), castagnoli) + off
	sums := make([]byte, 0, crc32.Size*blocks(uint32(len(p))))
	for i := 0; i < len(p); i += block {
		sums = binary.LittleEndian.AppendUint32(sums, crc32.Update(seed+uint32(i), castagnoli, p[i:min(i+block, len(p))]))
	}
	return sums
}

func (s *files) open(found func(cacheindex.Range, time.Time) bool) (err error) {
	// The configured directory must exist: it may belong on a disk that is not mounted.
	if err := mkdir(s.root); err != nil {
		return err
	}
	if s.lock, err = os.Open(s.root); err != nil {
		return err
	}
	if err := unix.Flock(int(s.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("cannot lock %s (%w): give each node its own cache.disk", s.root, err)
	}
	if s.owner == 0 { // after a failed open, reads may already use the owner
		if s.history, err = loadHistory(s.root, s.nodeDir); err != nil {
			return err
		}
		sum := sha256.Sum256([]byte("1:" + s.clusterID + s.lineage))
		s.owner = binary.BigEndian.Uint64(sum[:])
	}
	for i := range uint64(buckets) {
		entries, err := os.ReadDir(s.bucket(i))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, e := range entries {
			if !e.Type().IsRegular() || !strings.HasSuffix(e.Name(), suffix) {
				continue
			}
			path := filepath.Join(s.bucket(i), e.Name())
			r, ok := s.parse(path)
			info, err := e.Info()
			if !ok || err != nil || info.Size() != int64(fileSize(r)) || info.Mode() != confirmedMode {
				_ = os.Remove(path) // it is never read; the next start retries
			} else if !found(r, info.ModTime()) {
				return nil
			}
		}
	}
	return nil
}

func mkdir(path string) error {
	if err := os.Mkdir(path, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

func (s *files) close() {
	_ = s.lock.Close() // read-only, and nil if open failed
}

func (s *files) read(r cacheindex.Range, off uint32, dst []byte) error {
	path := s.path(r)
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if len(dst) < int(r.Len()) {
		_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // only a hint
	}
	sums := make([]byte, crc32.Size*blocks(uint32(len(dst))))
	if _, err = f.ReadAt(dst, int64(off-r.Off)); err == nil {
		_, err = f.ReadAt(sums, int64(r.Len()+crc32.Size*blocks(off-r.Off)))
	}
	if errors.Is(err, io.EOF) || err == nil && string(sums) != string(checksums(path, off, dst)) {
		return fmt.Errorf("%s: %w", path, errCorrupt)
	}
	return err
}

func (s *files) write(r cacheindex.Range, p []byte) error {
	const flags = os.O_WRONLY | os.O_CREATE | os.O_TRUNC | unix.O_NOFOLLOW
	path := s.path(r)
	f, err := os.OpenFile(path, flags, provisionalMode)
	if errors.Is(err, fs.ErrNotExist) {
		for _, dir := range []string{s.root, filepath.Dir(path)} {
			if err := mkdir(dir); err != nil {
				return err
			}
		}
		f, err = os.OpenFile(path, flags, provisionalMode)
	}
	if err != nil {
		return err
	}
	s.provisional = append(s.provisional, path)
	if _, err = f.Write(p); err == nil {
		_, err = f.Write(checksums(path, r.Off, p))
	}
	return errors.Join(err, f.Close())
}

func (s *files) pin(r cacheindex.Range, until time.Time) error {
	if until.IsZero() {
		until = time.Unix(0, 0)
	}
	return os.Chtimes(s.path(r), time.Time{}, until)
}

func (s *files) remove(r cacheindex.Range) error {
	if err := os.Remove(s.path(r)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// nearlyFull reports whether less than 5% of the file system's space or inodes are free.
func (s *files) nearlyFull() bool {
	var st unix.Statfs_t
	return unix.Statfs(s.root, &st) == nil && (st.Bavail < st.Blocks/20 || st.Ffree < st.Files/20)
}
