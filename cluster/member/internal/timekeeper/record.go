package timekeeper

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/fsync"
)

const (
	recordFile = "time.json"
	// saveEvery is well below shortOutage, so that a reboot causes no wait.
	saveEvery = time.Minute
)

// A record carries Confirmed over a restart.
type record struct {
	Confirmed cluster.Time `json:"confirmed"`
	// Held lets a cluster catch up that never runs for maxWait at a time.
	Held jump `json:"held,omitzero"`
}

// Load resumes a new clock from the record in dir, if there is one. After an error, the clock has no history.
func (c *Clock) Load(dir string) error {
	file := filepath.Join(dir, recordFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var r record
	if err := json.Unmarshal(text, &r); err != nil || r.Confirmed <= 0 {
		return fmt.Errorf("%s is corrupt", file)
	}
	c.mu.Lock()
	c.confirmed, c.heldJump, c.known = offsetOf(r.Confirmed), r.Held, true
	c.mu.Unlock()
	c.update(round{})
	return nil
}

// Save writes the record in dir, if that is due.
func (c *Clock) Save(dir string) error {
	c.mu.Lock()
	r := record{Confirmed: timeAt(c.confirmed), Held: c.heldJump}
	due := c.known && time.Duration(r.Confirmed-c.saved).Abs() >= saveEvery
	c.mu.Unlock()
	if !due {
		return nil
	}
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := fsync.WriteFile(filepath.Join(dir, recordFile), append(text, '\n')); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.saved = r.Confirmed
	return nil
}
