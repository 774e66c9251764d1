package disklog

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/hawserfs/hawser/internal/fsync"
)

const lossFile = "incomplete.json"

// A Loss records that a log may lack entries that its member acknowledged. It is
// stored beside the log before anything erases the evidence.
type Loss struct {
	Reason string `json:"reason"`
	// Index and Term identify the last entry that the log held; 0 if unknown.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// ReadLoss returns the loss recorded for the log in dir, or nil.
func ReadLoss(dir string) (*Loss, error) {
	b, err := os.ReadFile(filepath.Join(dir, lossFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var l Loss
	if err := json.Unmarshal(b, &l); err != nil {
		l = Loss{Reason: "entries were lost, and " + lossFile + " is corrupt"}
	}
	return &l, nil
}

// RecordLoss durably records a loss. An earlier one that reaches further stays.
func RecordLoss(dir string, l Loss) error {
	old, err := ReadLoss(dir)
	if err != nil {
		return err
	}
	if old != nil && (old.Term > l.Term || old.Term == l.Term && old.Index >= l.Index) {
		return fsync.Dir(dir)
	}
	b, err := json.Marshal(l)
	if err != nil {
		return err
	}
	return fsync.WriteFile(filepath.Join(dir, lossFile), b)
}

// ClearLoss durably removes the record of a loss, if there is one.
func ClearLoss(dir string) error {
	err := os.Remove(filepath.Join(dir, lossFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fsync.Dir(dir)
}
