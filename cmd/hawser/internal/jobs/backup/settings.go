package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// maxSettings bounds the settings of a volume in JSON. That is enough for millions of quotas.
const maxSettings = 512 << 20

// settings is the state of a volume that its snapshots do not hold, as it was when a backup's
// snapshot was taken. It names directories by their inodes, which a restore keeps.
type settings struct {
	Quotas    []savedQuota                             `json:"quotas,omitempty"`
	Defaults  map[volume.QuotaKind]volume.DefaultQuota `json:"default_quotas,omitempty"`
	Seals     []savedSeal                              `json:"seals,omitempty"`
	Lifecycle Rules                                    `json:"lifecycle,omitzero"`
	// Converting has the paths of the running conversions, for display. No restore continues them.
	Converting []rawText `json:"converting,omitempty"`
	// A restore takes exports and junctions from the cluster's configuration, and compares them with these.
	Exports   []Export   `json:"exports,omitempty"`
	Junctions []Junction `json:"junctions,omitempty"`
	Above     []OuterDir `json:"above,omitempty"`
	// Until has each Junction.Until, if the backup includes the junctions.
	Until map[cluster.VolumeID]time.Time `json:"until,omitempty"`
}

type savedQuota struct {
	volume.QuotaTarget
	volume.Limits
}

type savedSeal struct {
	Dir  cluster.Ino `json:"dir"`
	Path rawText     `json:"path"` // for display
	// User has sealed the tree through a mount. It is nil for an administrator's seal.
	User *uint32 `json:"user,omitempty"`
}

func saveSeal(s *volume.Seal) savedSeal {
	saved := savedSeal{Dir: s.Dir, Path: rawText(s.Path)}
	if s.User.Set {
		saved.User = new(s.User.UID)
	}
	return saved
}

// An Export has the rules for the clients of a directory.
type Export struct {
	Dir     cluster.Ino `json:"dir,omitempty"` // 0 for "/"
	Clients []string    `json:"clients"`
}

// An OuterDir is a directory of another volume, at or above the junction that a volume is in. The first
// of a list is that of the junction itself. The others have exports, which the volume inherits.
type OuterDir struct {
	Volume  cluster.VolumeID `json:"volume"`
	Path    []byte           `json:"path_base64,omitempty"` // empty for the root of Volume, or such as "/a/b"
	Clients []string         `json:"clients,omitempty"`
	// Inherits, in the first of a list, is the junction's entry in exports.Table.Inherits, if it has one.
	Inherits *bool `json:"inherits,omitempty"`
}

// Rules holds the lifecycle rules of a volume, and what keeps them from deleting.
type Rules struct {
	Rules []Rule `json:"rules,omitempty"`
	// RestoreTimes are those of volume.KeepRestoreTimes.
	RestoreTimes []cluster.Time `json:"restore_times,omitempty"`
	// Unfinished has the roots of the trees that a seal, an import or a migration had yet to finish.
	Unfinished []cluster.Ino `json:"unfinished,omitempty"`
}

// A Rule is a lifecycle rule. Only package lifecycle interprets Spec and State.
type Rule struct {
	Name   string          `json:"name"` // its path in the volume, and its pattern
	Spec   json.RawMessage `json:"spec"`
	State  json.RawMessage `json:"state"`
	Paused bool            `json:"paused,omitempty"`
	// Remotes and Form are what the rule copies or moves data to.
	Remotes []cluster.RemoteID `json:"remotes,omitempty"`
	Form    Form               `json:"form"`
	// YieldsTo has the indexes of the rules without which this one could delete more.
	YieldsTo []int `json:"yields_to,omitempty"`
}

// currentSettings reads the settings of the live volume.
func (t *task) currentSettings() (s settings, err error) {
	v := t.Volume.View()
	v.Quotas(func(q *volume.Quota) {
		target := volume.QuotaTarget(q.QuotaKey)
		if q.Kind == volume.QuotaTree {
			target.ID = uint64(q.Dir)
		}
		if q.Set && !q.Inherited {
			s.Quotas = append(s.Quotas, savedQuota{target, q.Limits})
		}
		if q.EachChild != (volume.Limits{}) {
			target.Kind = volume.QuotaEachChild
			s.Quotas = append(s.Quotas, savedQuota{target, q.EachChild})
		}
	})
	s.Defaults = map[volume.QuotaKind]volume.DefaultQuota{}
	for _, owners := range []volume.QuotaKind{volume.QuotaUser, volume.QuotaGroup} {
		if d := v.DefaultQuota(owners); d != (volume.DefaultQuota{}) {
			s.Defaults[owners] = d
		}
	}
	for _, seal := range v.Seals() {
		if seal.State == volume.Sealed || seal.State == volume.Unsealing {
			s.Seals = append(s.Seals, saveSeal(&seal))
		}
	}
	for _, c := range v.Conversions() {
		if c.State == volume.Converting {
			s.Converting = append(s.Converting, rawText(c.Path))
		}
	}
	for _, pin := range v.Junctions() {
		s.Junctions = append(s.Junctions, Junction{Path: []byte(pin.Path), ID: pin.Target})
	}
	s.Lifecycle = t.Host.Rules()
	s.Exports, s.Above, err = t.Host.Exports()
	if h := t.spec.Repository; h.Directory != "" {
		s = s.archived(v, h)
	}
	return s, err
}

// outline encodes the settings that must not change while a snapshot is taken. It omits those that
// change without an administrator, because a busy volume would then never get its backup.
func (s settings) outline() []byte {
	s.Quotas, s.Converting, s.Lifecycle.RestoreTimes = nil, nil, nil
	s.Lifecycle.Rules = slices.Clone(s.Lifecycle.Rules)
	for i := range s.Lifecycle.Rules {
		s.Lifecycle.Rules[i].State = nil
	}
	return marshal(s)
}

// settingsSince returns the settings for a snapshot that was taken since before was read.
func (t *task) settingsSince(before settings) (settings, error) {
	s, err := t.currentSettings()
	if err != nil {
		return s, err
	}
	if !bytes.Equal(before.outline(), s.outline()) {
		return s, errors.New("a setting of the volume was changed, so the backup starts again")
	}
	for _, path := range before.Converting { // it may have finished just after the snapshot
		if !slices.Contains(s.Converting, path) {
			s.Converting = append(s.Converting, path)
		}
	}
	for _, q := range before.Quotas { // the snapshot may have a directory that is gone by now
		if q.Kind != volume.QuotaTree && q.Kind != volume.QuotaEachChild {
			continue
		}
		if _, exists := t.Volume.View().Inode(cluster.Ino(q.ID)); !exists {
			s.Quotas = append(s.Quotas, q)
		}
	}
	return s, nil
}

// storeSettings adds the settings to the pending backup, whose snapshot was taken since before was read.
// The backup cannot be resumed until the job's record has them, because they cannot be read again later.
func (t *task) storeSettings(ctx context.Context, s *source, before settings, times *innerTimes) error {
	now, err := t.settingsSince(before)
	if err != nil {
		return err
	}
	if s.Junctions != "" {
		now.Until = times.of(now.Junctions, s.Time)
	}
	if s.Contents, err = t.describeContents(now.Lifecycle.Rules); err != nil {
		return err
	}
	if last := t.cursor.Last; !s.Full && last.Contents != nil {
		s.Contents.Shares = slices.Clone(last.Contents.Shares)
	} else {
		s.EveryInode = !s.Full
	}
	if err := t.run.Note(ctx, marshal(t.cursor)); err != nil { // before the first upload; see sequence
		return err
	}
	w := &layerWriter{uploader: &uploader{repo: t.repo, backup: s}, draft: &draft{}, fanout: t.tuning.fanout}
	defer w.wait() // uploads remain only after another error
	text := marshal(now)
	if len(text) > maxSettings {
		return fmt.Errorf("the volume's quotas and lifecycle rules exceed %d MiB: remove some", maxSettings>>20)
	}
	sent := s.Sent
	key := volume.UpdateKey{Ino: cluster.RootIno, Kind: volume.UpdateXattr}
	for part := range slices.Chunk(text, volume.MaxXattrValue) {
		if err := w.add(ctx, &record{UpdateKey: key, Value: string(part), backup: s.Number}); err != nil {
			return err
		}
		key.Pos += uint64(len(part))
	}
	s.Settings = w.finish(ctx)
	s.Sent = sent // like the manifest, the settings are part of every backup, and do not count
	return w.confirm(ctx)
}

// describeContents returns the volume's Contents without their shares.
func (t *task) describeContents(rules []Rule) (*Contents, error) {
	c := &Contents{Rules: len(rules), Remotes: map[cluster.RemoteID]string{}}
	var used []cluster.RemoteID
	for _, u := range t.Volume.View().RemoteUsage() {
		c.Offloaded += u.Offloaded
		used = append(used, u.Remote)
	}
	for _, r := range rules {
		used = append(used, r.Remotes...)
	}
	remotes, err := t.Host.Remotes()
	for name, id := range remotes {
		if slices.Contains(used, id) {
			c.Remotes[id] = name
		}
	}
	return c, err
}

// readSettings returns the settings of a backup that has some.
func (b bucket) readSettings(ctx context.Context, m *manifest) (s settings, _ error) {
	var text []byte
	for r, err := range b.records(ctx, m.Chain, m.Settings, position{}) {
		if err != nil {
			return s, err
		}
		text = append(text, r.Value...)
		if len(text) > maxSettings {
			break
		}
	}
	if json.Unmarshal(text, &s) != nil {
		return s, b.damaged(m.key(), "malformed")
	}
	return s, nil
}
