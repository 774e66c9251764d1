package replica

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"

	"github.com/hawserfs/hawser/internal/fsync"
)

// writeJSON replaces a file atomically and durably.
func writeJSON[T damage | ledgerRecord](path string, v T) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return fsync.WriteFile(path, append(text, '\n'))
}

func missing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
