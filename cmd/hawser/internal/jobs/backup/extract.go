package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/event"
)

// stagedName is the name of the copy within its staging directory.
const stagedName = "partial"

// An extraction says which file or tree of a backup goes where.
type extraction struct {
	Source rawText     `json:"source"` // the path within the backup's volume
	Dir    cluster.Ino `json:"dir"`
	Name   rawText     `json:"name"`   // of the new entry of Dir
	Target string      `json:"target"` // the path of that entry, for display
}

// A rawText is a name or path in JSON, which cannot hold text that is not UTF-8.
type rawText string

// MarshalText implements encoding.TextMarshaler.
func (t rawText) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, []byte(t)), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *rawText) UnmarshalText(text []byte) error {
	raw, err := hex.AppendDecode(nil, text)
	*t = rawText(raw)
	return err
}

// A staging directory holds a copy until that is complete. Only root can enter it.
type staging struct {
	Name string      `json:"name"` // saved before the directory is created
	Ino  cluster.Ino `json:"ino,omitempty"`
	Copy cluster.Ino `json:"copy,omitempty"` // set when the copy is complete, and kept afterwards
}

// Extract starts to copy one file or tree of a backup to the new path target, whose parent
// in v is dir. source may begin with the name of the backup's volume, as in /main/data.
// Extract resumes an unfinished job with the same source and target.
func (r *Repository) Extract(ctx context.Context, v Volume, o Options, source string, dir cluster.Ino, target string) (Status, error) {
	x := extraction{Dir: dir, Name: rawText(path.Base(target)), Target: bytename.Escape(target)}
	if _, ok := v.View().Mirror(); ok {
		return Status{}, cluster.EROFS.Errorf("volume %s is read-only while it is restored or follows backups", v.Name())
	}
	if errno := volume.CheckName(string(x.Name)); errno != cluster.OK {
		return Status{}, errno.Errorf("%q is not a valid new name", x.Target)
	}
	if _, taken := v.View().Lookup(x.Dir, string(x.Name)); taken {
		return Status{}, cluster.EEXIST.Errorf("%q exists, and a restore never overwrites: choose a new path", x.Target)
	}
	m, err := r.find(ctx, o.Backup)
	if err == nil {
		x.Source = rawText(SourcePath(source, m.Volume))
		_, err = r.resolve(ctx, m, string(x.Source))
	}
	if err = cmp.Or(err, forgetExtractions(ctx, v)); err != nil {
		return Status{}, err
	}
	return activate(ctx, v, volume.JobKey{Type: TypeExtract, Name: x.Target}, func(j *volume.Job, s *Spec) error {
		_, c, _ := decodeJob(j) // activate has decoded it
		_, staged := v.View().Inode(c.Staging.Ino)
		same := s.Extraction == x && s.Repository == r.header && c.Target != nil && (o.Backup == 0 || o.Backup == c.Target.Number)
		switch {
		case staged && c.Reached == nil && !same:
			return cluster.EEXIST.Errorf("another restore to %q is unfinished: cancel it and remove %q, or choose a new path", x.Target, c.Staging.path(s))
		case !staged || c.Reached != nil:
			j.Cursor, j.Progress = marshal(cursor{Target: m}), volume.JobProgress{}
		}
		*s = Spec{Options: o, Location: r.location, Repository: r.header, Extraction: x}
		return nil
	})
}

func (s staging) path(spec *Spec) string { return path.Join(path.Dir(spec.Extraction.Target), s.Name) }

// Extracted returns the roots of the copies that recent extractions have completed.
func Extracted(v volume.View) (roots []cluster.Ino) {
	for _, j := range v.Jobs(TypeExtract) {
		if _, c, _ := decodeJob(&j); c.Staging.Copy != 0 {
			roots = append(roots, c.Staging.Copy)
		}
	}
	return roots
}

// StagingDirs returns the directories in which extractions build their copies.
func StagingDirs(v volume.View) (dirs []cluster.Ino) {
	for _, j := range v.Jobs(TypeExtract) {
		if _, c, _ := decodeJob(&j); c.Staging.Ino != 0 {
			dirs = append(dirs, c.Staging.Ino)
		}
	}
	return dirs
}

// forgetExtractions deletes the records of the extractions that finished more than an hour ago.
func forgetExtractions(ctx context.Context, v Volume) error {
	for _, j := range v.View().Jobs(TypeExtract) {
		if _, c, _ := decodeJob(&j); c.Reached == nil || time.Duration(v.ConfirmedTime()-j.Updated) < time.Hour {
			continue
		}
		if err := v.Commit(ctx, volume.DeleteJob{JobKey: j.JobKey, ID: j.ID}); err != nil {
			return err
		}
	}
	return nil
}

// extract builds the copy in a staging directory, and then gives it its name. It needs no
// position, because it skips what the staging directory already has.
func (t *task) extract(ctx context.Context) error {
	c := &t.cursor
	if c.Reached != nil {
		return nil
	}
	err := t.buildCopy(ctx)
	if err == nil {
		err = t.publishCopy(ctx)
	}
	if err != nil {
		return t.endFailedExtraction(ctx, err)
	}
	t.Logger.Info("restored files from a backup", event.Backup.Attr(), "backup", c.Target.Number, "path", t.spec.Extraction.Target)
	c.Target.Gaps = c.Gaps
	*c = cursor{Reached: c.Target, Staging: staging{Copy: c.Staging.Copy}}
	if m := c.Reached; m.Junctions == "" && m.Contents != nil {
		if saved, readable := t.trySettings(ctx); readable {
			t.reportJunctions(&saved, m, string(t.spec.Extraction.Source))
		}
	}
	return t.save(ctx)
}

func (t *task) proposeExtract(ctx context.Context, c volume.Extract) ([]byte, error) {
	c.Fence = t.run.Job().Fence()
	c.Update.Attr.Class.OldVersions = cluster.InheritedVersions // Extract ignores it, and the cluster's level may lack it
	return t.Writer.Propose(ctx, c, c.Update.Blobs)
}

// prepareStaging creates the staging directory, or finds the one that an earlier attempt created.
func (t *task) prepareStaging(ctx context.Context) error {
	s, dir := &t.cursor.Staging, t.spec.Extraction.Dir
	if s.Ino != 0 {
		return nil
	}
	e, _ := t.Volume.View().Lookup(dir, s.Name)
	a, ok := t.Volume.View().Inode(e.Ino)
	if !ok || a.Type != cluster.TypeDirectory || a.UID != 0 || a.Mode != 0 || a.ACL != "" { // a user may have taken the name
		s.Name = fmt.Sprintf(".hawser-restore-%016x", rand.Uint64())
		if err := t.run.Note(ctx, marshal(t.cursor)); err != nil {
			return err
		}
		var err error
		if a.Ino, err = t.createInode(ctx, dir, s.Name, &record{Attr: cluster.Attr{Type: cluster.TypeDirectory}}); err != nil {
			return fmt.Errorf("create a directory beside %q: %w", t.spec.Extraction.Target, err)
		}
	}
	s.Ino = a.Ino
	return t.save(ctx)
}

// removeStagingQuota removes the quota that the staging directory gets from the each-child limits of
// its parent, because no directory can be renamed out of a quota's tree. The outer quotas still
// apply, and the copy gets its own when it is published, like any directory that is moved in.
func (t *task) removeStagingQuota(ctx context.Context) error {
	target := volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(t.cursor.Staging.Ino)}
	if !t.Volume.View().Quota(target).Set {
		return nil
	}
	return t.Volume.Commit(ctx, volume.RemoveQuota{Target: target})
}

func newGeneration() uint32 { return rand.Uint32() | 1 }

// createInode returns the inode of an entry, and creates it from an inode's record if there is none.
func (t *task) createInode(ctx context.Context, dir cluster.Ino, name string, r *record) (cluster.Ino, error) {
	if e, ok := t.Volume.View().Lookup(dir, name); ok {
		return e.Ino, nil
	}
	u := r.Update
	u.Kind, u.Attr.Gen = volume.UpdateInode, newGeneration()
	body, err := t.proposeExtract(ctx, volume.Extract{Action: volume.ExtractCreate, Dir: dir, Name: name, Update: u})
	if err != nil {
		return 0, err
	}
	result, err := volume.DecodeCreateResult(body)
	return result.Attr.Ino, err
}

func (t *task) buildCopy(ctx context.Context) error {
	c := &t.cursor
	if c.Staging.Copy != 0 {
		return nil
	}
	root, err := t.repo.resolve(ctx, c.Target, string(t.spec.Extraction.Source))
	if err == nil {
		err = t.prepareStaging(ctx)
	}
	if err == nil {
		err = t.removeStagingQuota(ctx)
	}
	if err != nil {
		return err
	}
	c.Gaps, t.progress = nil, volume.JobProgress{}
	x := copier{task: t, made: map[cluster.Ino]cluster.Ino{0: c.Staging.Ino}}
	if err := x.run(ctx, t.repo.selectTree(ctx, c.Target, root, t.tuning.seek)); err != nil {
		return err
	}
	e, _ := t.Volume.View().Lookup(c.Staging.Ino, stagedName)
	c.Staging.Copy = e.Ino
	c.Gaps.name(ctx, t.Volume.View(), c.Staging.Ino)
	for i := 0; c.Gaps != nil && i < len(c.Gaps.First); i++ {
		f := &c.Gaps.First[i]
		f.Path = gapText(t.spec.Extraction.Target + strings.TrimPrefix(f.Path, stagedName))
	}
	return t.save(ctx)
}

func (t *task) publishCopy(ctx context.Context) error {
	s, x := t.cursor.Staging, &t.spec.Extraction
	if _, staged := t.Volume.View().Lookup(s.Ino, stagedName); !staged {
		if a, _ := t.Volume.View().Inode(s.Copy); a.Nlink > 0 {
			return nil // an earlier attempt has published it
		}
		return cluster.ESTALE
	}
	// An earlier release may have built the copy, and left the quota.
	if err := t.removeStagingQuota(ctx); err != nil {
		return err
	}
	_, err := t.proposeExtract(ctx, volume.Extract{Action: volume.ExtractPublish, Dir: x.Dir, Name: string(x.Name), Staging: s.Name, Update: volume.Update{
		UpdateKey: volume.UpdateKey{Ino: s.Ino, Kind: volume.UpdateEntry}, Value: stagedName,
	}})
	return err
}

// SourcePath returns the path within a backup's volume for a path that may begin with the volume's name.
func SourcePath(source, volumeName string) string {
	return path.Clean("/" + strings.TrimPrefix(source+"/", "/"+volumeName+"/"))
}
