package diskcache

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/hawserfs/hawser/internal/fsync"
)

// A cluster whose disks are restored from images assigns the blob ids again that it has assigned since the images
// were taken. The cache must therefore notice when the node's own directory has gone back in time.
//
// A new file is provisional, and the next start deletes it. To confirm its files, the cache writes a new random token to
// the node's directory, then to its own, and only then changes the files' modes. A start keeps the confirmed files only
// if the node's directory has the cache's token. Such a directory is no older than the last confirmation. Each confirmed
// blob had its id by then, and the writer of that id ends with its process, so the id is never assigned again.

const (
	// historyName is the name of the file in both directories. The node's file has the previous token and the latest,
	// because a crash can come between the two writes. The cache's file has the lineage and the latest token.
	historyName = "cache-history"

	provisionalMode = 0o400
	confirmedMode   = 0o600

	confirmEvery   = time.Second
	maxProvisional = 1 << 14 // files
)

// A history ties a cache's files to the state of the node. The fields are empty before the first confirmation.
type history struct {
	lineage string // part of the files' names; it changes when they can no longer be trusted
	token   string
}

// readHistory returns the two words of the file in dir, which are empty if there is no file.
func readHistory(dir string) (first, second string, _ error) {
	text, err := os.ReadFile(dir + "/" + historyName)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	first, second, _ = strings.Cut(string(text), " ")
	return first, second, err
}

func writeHistory(dir, first, second string) error {
	return fsync.WriteFile(dir+"/"+historyName, []byte(first+" "+second))
}

// loadHistory returns the history of the cache in root, or a new one if the node's directory does not know it.
func loadHistory(root, nodeDir string) (history, error) {
	lineage, token, cacheErr := readHistory(root)
	previous, latest, nodeErr := readHistory(nodeDir)
	if token != previous && token != latest {
		lineage, token = rand.Text(), rand.Text()
	}
	return history{lineage: lineage, token: token}, errors.Join(cacheErr, nodeErr)
}

// confirm makes the files that have been written so far outlast a restart.
func (s *files) confirm() error {
	paths := s.provisional
	s.provisional = nil // after an error, they are lost with the next start
	next := rand.Text()
	if err := writeHistory(s.nodeDir, s.token, next); err != nil {
		return err
	}
	if err := writeHistory(s.root, s.lineage, next); err != nil {
		return err
	}
	s.token = next
	for _, path := range paths {
		if err := os.Chmod(path, confirmedMode); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (s *files) unconfirmed() int { return len(s.provisional) }
