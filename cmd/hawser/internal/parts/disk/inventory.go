package disk

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hawserfs/hawser/internal/fsync"
)

// inventoryFile is the name of the inventory in node.data. Earlier releases ignore it.
const inventoryFile = "disks.json"

// An inventory maps each absolute path that has held a store to that store's
// UUID in hex. It tells an unmounted disk from a new one: both look empty.
type inventory map[string]string

// unknownStore is recorded for a path that was first seen empty while a store
// was missing, and so may be that store's mount point.
const unknownStore = "unknown"

// readInventory returns an empty inventory if the file is absent or unreadable.
func readInventory(data string) (inventory, error) {
	var v inventory
	b, err := os.ReadFile(filepath.Join(data, inventoryFile))
	if errors.Is(err, fs.ErrNotExist) {
		return inventory{}, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &v)
	}
	if err != nil || v == nil {
		return inventory{}, err
	}
	return v, nil
}

// write replaces the file atomically and durably.
func (v inventory) write(data string) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return fsync.WriteFile(filepath.Join(data, inventoryFile), append(b, '\n'))
}

// pathOf returns where a store was last seen, or "".
func (v inventory) pathOf(uuid string) string {
	for path, held := range v {
		if held == uuid {
			return path
		}
	}
	return ""
}

// record notes what a path holds. If the store has moved, its previous path stays
// marked as used.
func (v inventory) record(path, uuid string) {
	if previous := v.pathOf(uuid); previous != "" {
		v[previous] = unknownStore
	}
	v[path] = uuid
}
