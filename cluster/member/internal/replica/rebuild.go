package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/fsync"
	"github.com/hawserfs/hawser/internal/wait"
)

// DamageFile marks a replica for a rebuild. It is in the replica's directory, so that
// one rename removes both.
const DamageFile = "DAMAGED"

// damage is the reason why a replica must be rebuilt.
type damage struct {
	// Diverged means that reads return wrong results. In a merely corrupt state they
	// fail their checksums, so it may be used while it cannot be rebuilt.
	Diverged bool   `json:"diverged"`
	Reason   string `json:"reason"`
}

const (
	probeTimeout = 2 * time.Second
	probePause   = 100 * time.Millisecond
)

// ErrDamaged means that a replica can be neither used nor rebuilt at present.
var ErrDamaged = errors.New("damaged")

// Open opens a replica. A damaged, unreadable or missing one is replaced by an empty one if the
// other members have a quorum without it. Otherwise its files stay in place.
func Open(ctx context.Context, cfg Config) (*Replica, error) {
	r := &Replica{cfg: cfg, comparing: make(chan struct{}, 1), compared: time.Now()}
	recorded, err := readDamage(r.damagePath())
	if err != nil {
		return nil, err
	}
	var cause error
	switch {
	case recorded != nil:
		cause = errors.New(recorded.Reason)
	case cfg.Existed && missing(cfg.Dir):
		cause = fmt.Errorf("%s is missing", cfg.Dir)
	default:
		if cause = r.openPatiently(ctx); cause == nil {
			return r, nil
		}
		if !isDamage(cause) {
			return nil, cause
		}
	}
	switch {
	case r.othersHaveQuorum(ctx):
		cfg.Logger.Warn("rebuilding the replica from its peers", event.Repair.Attr(), "reason", cause, "old_copy", cfg.AsideDir)
		if err = setAside(cfg.Dir, cfg.AsideDir); err == nil {
			err = r.open(ctx, nil)
		}
	case recorded != nil && !recorded.Diverged:
		if err = r.open(ctx, recorded); !isDamage(err) {
			break
		}
		fallthrough
	default:
		remedy := "start them, or run `hawser cluster recover` on a node with an intact copy"
		if fsm.Unreadable(cause) {
			remedy = "check the disk of node.data; if its errors remain, " + remedy
		}
		err = fmt.Errorf("the replica of group %d is %w (%w) and is left in place until the other voters have a quorum: %s",
			cfg.ID, ErrDamaged, cause, remedy)
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// isDamage reports whether a rebuild would cure an error of open.
func isDamage(err error) bool { return errors.Is(err, cluster.ECORRUPT) || fsm.Unreadable(err) }

func (r *Replica) open(ctx context.Context, known *damage) error {
	if err := os.MkdirAll(r.cfg.Dir, 0o750); err != nil {
		return err
	}
	// The Ledger must not list a directory that a power cut can take away.
	parent := filepath.Dir(r.cfg.Dir)
	if err := fsync.Dir(parent, filepath.Dir(parent)); err != nil {
		return err
	}
	rebuilt := !missing(r.cfg.AsideDir)
	r.damage, r.unverified = known, rebuilt
	m, err := r.cfg.OpenMachine(fsm.Options{
		OnCorrupt:    r.corrupt,
		OnUnreadable: func(cause error, retry func() bool) { r.awaitRead(ctx, cause, retry) },
		OnPanic:      func() { r.lastPanic.Store(new(time.Now())) },
	})
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.Machine = m
	r.mu.Unlock()
	if applied, _ := m.Applied(); applied == 0 && (rebuilt || r.cfg.Existed) {
		if err := r.inheritTerm(ctx); err != nil {
			return errors.Join(err, m.Close())
		}
	}
	if r.Group, err = r.cfg.OpenGroup(m, rebuilt); err != nil {
		return errors.Join(err, m.Close())
	}
	return nil
}

// othersHaveQuorum reports whether another node leads the group. This member is
// stopped, so the quorum that confirms the leader does not include it, and the leader
// has every committed entry. The others must also be able to replace that leader.
func (r *Replica) othersHaveQuorum(ctx context.Context) bool {
	for begun := time.Now(); len(r.cfg.Others) > 0; {
		round, cancel := context.WithTimeout(ctx, probeTimeout)
		found := group.HasLeader(round, r.cfg.Peer, r.cfg.Channel, r.cfg.Others) && r.cfg.OthersCanElect(round)
		cancel()
		if found || time.Since(begun) >= r.cfg.QuorumWait || !wait.Sleep(ctx, probePause) {
			return found
		}
	}
	return false
}

// The directories in Config.AsideDir.
const (
	originalCopy = "original"
	latestCopy   = "latest"
)

// setAside moves dir into aside, atomically. If rebuilds repeat before one is verified,
// the original and the latest copy are kept.
func setAside(dir, aside string) error {
	if err := os.MkdirAll(aside, 0o750); err != nil {
		return err
	}
	parent := filepath.Dir(aside)
	if err := fsync.Dir(parent, filepath.Dir(parent)); err != nil || missing(dir) {
		return err
	}
	to := filepath.Join(aside, originalCopy)
	if !missing(to) {
		to = filepath.Join(aside, latestCopy)
		if err := os.RemoveAll(to); err != nil {
			return err
		}
	}
	if err := os.Rename(dir, to); err != nil {
		return err
	}
	return fsync.Dir(aside, filepath.Dir(dir))
}

// corrupt is called by a read that found corruption, before the read panics. Other
// such reads wait for the lock, so that the restart comes first.
func (r *Replica) corrupt(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.damage != nil {
		return // a restart has not helped; a comparison triggers the next one
	}
	d := damage{Reason: oneLine(cause)}
	if r.hasOtherVotersLocked() {
		r.stopLocked(d)
		return
	}
	r.cfg.Logger.Error("the replica is corrupt and there is no other voter to rebuild it from", event.Repair.Attr(), "err", cause)
	r.recordLocked(d)
}

func (r *Replica) hasOtherVotersLocked() bool {
	if r.Machine == nil {
		return true // not known yet; Open finds out after the restart
	}
	members, err := group.DecodeMembers(r.Machine.Configuration())
	return err != nil || slices.ContainsFunc(members, func(m group.Member) bool { return m.Voter && m.ID != r.cfg.Self })
}

// stopLocked takes the replica out of service. Without a durable record the process
// is not restarted, because it would serve the same state again; the next comparison
// retries.
func (r *Replica) stopLocked(d damage) {
	r.withdrawLocked(d)
	if r.recordLocked(d) {
		r.restart()
	}
}

// withdrawLocked makes the node stop serving for the rest of the process's life.
func (r *Replica) withdrawLocked(d damage) {
	r.stopped = true
	r.cfg.Logger.Error("the replica stops serving; the node must restart to rebuild it", event.Repair.Attr(), "reason", d.Reason)
	r.cfg.Fault(fmt.Errorf("%s; waiting for a restart to rebuild it", d.Reason))
}

func (r *Replica) restart() {
	if r.cfg.Restart != nil {
		r.cfg.Restart()
	}
}

// recordLocked reports whether the record is durable.
func (r *Replica) recordLocked(d damage) bool {
	r.damage = &d
	err := writeJSON(r.damagePath(), d)
	if err != nil {
		r.cfg.Logger.Error("failed to record that the replica is damaged", "err", err)
	}
	return err == nil
}

// verifiedLocked cleans up after the whole state was read and matched the majority's.
func (r *Replica) verifiedLocked() {
	if r.stopped || !r.unverified && r.damage == nil {
		return
	}
	if err := errors.Join(os.RemoveAll(r.damagePath()), os.RemoveAll(r.cfg.AsideDir)); err != nil {
		r.cfg.Logger.Warn("failed to delete the old copy of the replica; will retry", "err", err)
		return
	}
	r.damage, r.unverified = nil, false
	r.cfg.Logger.Info("verified the replica against the majority", event.Repair.Attr())
}

func (r *Replica) damagePath() string { return filepath.Join(r.cfg.Dir, DamageFile) }

// readDamage returns nil if no damage is recorded.
func readDamage(path string) (*damage, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var d damage
	if json.Unmarshal(text, &d) != nil || d.Reason == "" { // an operator may create an empty file
		d = damage{Diverged: true, Reason: path + " exists"}
	}
	return &d, nil
}

// oneLine returns an error's text in a form that survives JSON unchanged.
func oneLine(err error) string {
	return strings.ToValidUTF8(strings.ReplaceAll(err.Error(), "\n", "; "), "?")
}
