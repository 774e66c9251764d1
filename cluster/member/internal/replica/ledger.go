package replica

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
)

// A Ledger records which groups a data directory must not bootstrap: those that are
// older than its membership, and those that it has opened before. A volume's record
// names its first voters, but a name can outlive the data directory that it stood for.
// A Ledger is safe for concurrent use, and its readers never wait for the disk.
type Ledger struct {
	path   string
	mu     sync.Mutex // serializes updates
	record atomic.Pointer[ledgerRecord]
}

type ledgerRecord struct {
	Incarnation string `json:"incarnation"`
	// FirstNew is the lowest volume number assigned after the node joined; 0: not known.
	FirstNew cluster.GroupID   `json:"first_new"`
	Opened   []cluster.GroupID `json:"opened"`
	Peers    []string          `json:"peers"`
}

// LoadLedger reads the ledger of a data directory. It is empty if there is none, or if
// it was left behind by another incarnation of the node.
func LoadLedger(dir, incarnation string) (*Ledger, error) {
	l := &Ledger{path: filepath.Join(dir, "replicas.json")}
	var record ledgerRecord
	text, err := os.ReadFile(l.path)
	if err == nil {
		if err := json.Unmarshal(text, &record); err != nil {
			return nil, fmt.Errorf("%s is corrupt (%w): delete it and start the node again", l.path, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if record.Incarnation != incarnation {
		record = ledgerRecord{Incarnation: incarnation}
	}
	l.record.Store(&record)
	return l, nil
}

// Joined reports whether SetJoined has been called for this data directory.
func (l *Ledger) Joined() bool { return l.record.Load().FirstNew != 0 }

// SetJoined records the highest volume number that existed when the node joined.
// Only the first call counts.
func (l *Ledger) SetJoined(last cluster.GroupID) error {
	return l.update(func(r *ledgerRecord) { r.FirstNew = cmp.Or(r.FirstNew, last+1) })
}

// CreatedSinceJoin reports whether a volume is known to be newer than the membership.
func (l *Ledger) CreatedSinceJoin(id cluster.GroupID) bool {
	return l.Joined() && id >= l.record.Load().FirstNew
}

// Opened reports whether the data directory has had a replica of the group.
func (l *Ledger) Opened(id cluster.GroupID) bool { return slices.Contains(l.record.Load().Opened, id) }

// SetOpened records that the data directory has a replica of the group.
func (l *Ledger) SetOpened(id cluster.GroupID) error {
	if l.Opened(id) {
		return nil
	}
	return l.update(func(r *ledgerRecord) { r.Opened = append(slices.Clone(r.Opened), id) })
}

// Forget records that the replica of a volume is deleted on purpose. Its absence is then
// no loss, and the volume counts as older than the membership, so it is never bootstrapped.
func (l *Ledger) Forget(id cluster.GroupID) error {
	return l.update(func(r *ledgerRecord) {
		r.FirstNew = max(r.FirstNew, id+1)
		r.Opened = slices.DeleteFunc(slices.Clone(r.Opened), func(g cluster.GroupID) bool { return g == id })
	})
}

// Peers returns the last known addresses of the other nodes.
func (l *Ledger) Peers() []string { return l.record.Load().Peers }

// SetPeers records the addresses of the other nodes.
func (l *Ledger) SetPeers(addrs []string) error {
	if slices.Equal(addrs, l.Peers()) {
		return nil
	}
	return l.update(func(r *ledgerRecord) { r.Peers = addrs })
}

func (l *Ledger) update(change func(*ledgerRecord)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	record := *l.record.Load()
	change(&record)
	if err := writeJSON(l.path, record); err != nil {
		return err
	}
	l.record.Store(&record)
	return nil
}
