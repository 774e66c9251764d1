package tree

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
)

// listedBackups is how many of an inner volume's backups are compared with an older one of the outer volume.
const listedBackups = 10000

// A Restore brings back the volumes of a backup and their junctions. It needs only the destination.
//
// An inner volume keeps its name if the top one does, and otherwise gets the top one's new name as
// a prefix. Since the names follow from the request, a repetition finds the jobs of the first run.
type Restore struct {
	Client  *api.Endpoints
	Request api.BackupRequest // for the top volume
	// Await is nil to only start the jobs. A junction needs its outer volume to be complete.
	Await  AwaitFunc
	Notice func(string)
	// IgnoreSpace skips the comparison with the free space.
	IgnoreSpace bool

	top       backup.Junctions
	prefix    string
	locations map[string]string        // by the names that have been given out
	started   map[string]api.BackupJob // by location
	jobs      []api.BackupJob
	failed    inner.Failures
	room      Room
}

// A part is one volume of a Restore.
type part struct {
	location, volume string
	number           uint64 // of the backup; 0 is the newest
}

// Run returns the job of each volume that has one, outer ones first.
func (r *Restore) Run(ctx context.Context) (_ []api.BackupJob, err error) {
	if r.Request.Follow {
		return nil, cluster.EINVAL.Errorf("a standby is one volume: follow each with --junctions=false and its own destination, which `hawser backup list DEST` shows")
	}
	if r.top, err = junctionsOf(ctx, r.Client, r.Request.Location, r.Request.Backup); err != nil {
		return nil, err
	}
	if !r.top.Included {
		return nil, cluster.EINVAL.Errorf("backup %d at %s omits the junctions, and has only volume %s: restore it without --junctions",
			r.top.Backup.Number, r.top.Location, r.top.Backup.Volume)
	}
	top := part{r.top.Location, r.Request.Volume, r.Request.Backup}
	r.started, r.room = map[string]api.BackupJob{}, Room{Client: r.Client}
	if err := r.start(ctx, top); err != nil {
		return nil, err
	}
	top.volume = r.started[top.location].Volume // the request may have named it by a junction
	if top.volume != r.top.Backup.Volume {
		r.prefix = top.volume + "-"
	}
	r.locations = map[string]string{top.volume: top.location}
	r.visit(ctx, top, nil) // so that all volumes are restored at the same time
	if r.Await != nil {
		r.jobs, r.failed = nil, inner.Failures{}
		r.visit(ctx, top, r.Await)
	}
	if err := r.failed.Err(); err != nil {
		return r.jobs, fmt.Errorf("%w\nthe other volumes and junctions are restored, or continue in the background: remove the cause, and repeat the command", err)
	}
	return r.jobs, nil
}

// visit restores the inner volumes of p, whose job has started. With await, it also adds their junctions.
func (r *Restore) visit(ctx context.Context, p part, await AwaitFunc) {
	j := r.started[p.location]
	if await != nil {
		r.failed.Add(p.volume, await(&j))
	}
	r.jobs = append(r.jobs, j)
	restored := j.Last != nil && !j.Waiting
	if restored {
		p.number = j.Last.Number // which may be newer than the newest was at the start
	}
	found, err := junctionsOf(ctx, r.Client, p.location, p.number)
	if err != nil {
		r.failed.Add(p.volume, fmt.Errorf("its junctions are unknown: %w", err))
		return
	}
	var parts []part
	joined := true // no junction has failed
	for _, junction := range found.Junctions {
		at := path.Join("/", p.volume, string(junction.Path))
		if junction.Follows != "" {
			if await != nil {
				r.Notice(fmt.Sprintf("%q stays empty, because volume %s was a standby of %q: create it with `hawser backup restore --follow`, and add its junction",
					at, junction.Volume, junction.Follows))
			}
			continue
		}
		if junction.Excluded {
			if restored && await != nil {
				location := backup.InnerLocation(p.location, junction.Volume, junction.ID)
				name := r.nameFor(junction.Volume, location)
				err := r.addEmpty(ctx, at, name, location, junction.Root)
				r.failed.Add(name, err)
				joined = joined && err == nil
			}
			continue
		}
		next, err := r.startInner(ctx, p, junction)
		if err != nil {
			r.failed.Add(next.volume, fmt.Errorf("cannot restore it for the junction %q: %w", at, err))
			joined = false
			continue
		}
		parts = append(parts, next)
		if restored && await != nil { // at once, before clients can put files into the directory
			err := r.addJunction(ctx, at, next.volume)
			r.failed.Add(next.volume, err)
			joined = joined && err == nil
		}
	}
	wantsAll := r.Request.Settings != nil && r.Request.Settings.Scope == backup.AllSettings
	if restored && await != nil && wantsAll && joined {
		r.failed.Add(p.volume, r.completeSettings(ctx, p, &r.jobs[len(r.jobs)-1], await))
	}
	for _, next := range parts {
		r.visit(ctx, next, await)
	}
}

// addEmpty places an empty volume where the backup has an excluded one. It places no volume that has files.
func (r *Restore) addEmpty(ctx context.Context, at, name, location string, saved backup.Root) error {
	root, err := request(ctx, r.Client.Directory, "/"+name)
	if err == nil && root == nil {
		_, err = request(ctx, r.Client.CreateVolume, api.Volume{Name: name})
	}
	if err != nil {
		return err
	}
	if root != nil && !root.Empty {
		r.Notice(fmt.Sprintf("the backup left out the volume at %q, and volume %s has files, so the restore adds no junction there", at, name))
		return nil
	}
	if err := restoreRoot(ctx, r.Client, name, saved); err != nil {
		return err
	}
	r.Notice(describeEmptyVolume(ctx, r.Client, name, location))
	return r.addJunction(ctx, at, name)
}

// restoreRoot gives an excluded volume the saved permissions of its root, unless the root has changed since its creation.
func restoreRoot(ctx context.Context, client *api.Endpoints, name string, saved backup.Root) error {
	root, err := request(ctx, client.Directory, "/"+name)
	if err != nil || root == nil || *root != (api.Directory{Mode: 0o755, Empty: true}) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return client.SetPermissions(ctx, api.DirectoryRequest{FilePath: api.NewFilePath("/" + name), Permissions: api.Permissions(saved)})
}

// describeEmptyVolume returns the notice for an excluded volume, whose own backups would be at location.
func describeEmptyVolume(ctx context.Context, client *api.Endpoints, name, location string) string {
	text := fmt.Sprintf("volume %s is created empty, without its quotas, rules and inner volumes, because the backup left it out", name)
	if earlier, err := junctionsOf(ctx, client, location, 0); err == nil {
		text += fmt.Sprintf("; %s has its files of %s", location, earlier.Backup.Time.Format(time.RFC3339))
	}
	return text
}

// completeSettings repeats the job of p for the seals and rules that have waited for its junctions.
func (r *Restore) completeSettings(ctx context.Context, p part, job *api.BackupJob, await AwaitFunc) error {
	req := r.Request
	req.Location, req.Volume, req.Backup = p.location, p.volume, 0
	repeated, err := request(ctx, r.Client.RestoreBackup, req)
	if err != nil {
		return err
	}
	*job = repeated
	if err := await(job); job.State != backup.Incomplete { // the first wait has reported the gaps
		return err
	}
	return nil
}

func (r *Restore) startInner(ctx context.Context, outer part, j backup.Junction) (p part, err error) {
	p.location = backup.InnerLocation(outer.location, j.Volume, j.ID)
	p.volume = r.nameFor(j.Volume, p.location)
	if r.Request.Backup != 0 {
		if p.number, err = innerBackup(ctx, r.Client, p.location, j); err != nil {
			return p, err
		}
	}
	return p, r.start(ctx, p)
}

// nameFor returns the new name of an inner volume. One that is too long, or that the backups have
// twice because the volume has changed junctions, ends with a hash of its location.
func (r *Restore) nameFor(old, location string) string {
	name := r.prefix + old
	if other, taken := r.locations[name]; taken && other != location || len(name) > registry.MaxVolumeName {
		sum := sha256.Sum256([]byte(strings.TrimPrefix(location, r.top.Location)))
		suffix := fmt.Sprintf("-%x", sum[:4])
		name = name[:min(len(name), registry.MaxVolumeName-len(suffix))] + suffix
	}
	r.locations[name] = location
	return name
}

// RestoresDirectory reports whether a restore without a source is meant for the directory of an archive,
// because its target is within a volume.
func RestoresDirectory(found backup.Junctions, target string) bool {
	return found.Directory != nil && path.Dir(path.Clean("/"+target)) != "/"
}

// LocateSource changes the request for one file or tree so that it names the backup of the volume that held it.
// With junctions, it follows those, and fails if the tree contained one, whose files the copy would lack.
func LocateSource(ctx context.Context, client *api.Endpoints, req *api.BackupRequest, junctions bool) error {
	if req.Source == nil && !strings.Contains(strings.Trim(req.Volume, "/"), "/") {
		return nil
	}
	top, err := junctionsOf(ctx, client, req.Location, req.Backup)
	if err != nil {
		return err
	}
	if req.Source == nil {
		if !RestoresDirectory(top, req.Volume) {
			return nil
		}
		req.Source, req.Target, req.Volume = new(api.NewFilePath("."+string(top.Directory))), new(api.NewFilePath(req.Volume)), ""
	}
	for found := top; junctions || found.Backup.Volume == backup.WholeCluster; {
		j, rest, err := findJunction(top, found, backup.SourcePath(req.Source.Exact(), found.Backup.Volume))
		if err != nil || j == nil {
			return err
		}
		outer := found.Location
		if top.Backup.Volume == backup.WholeCluster {
			outer = top.Location
		}
		req.Location, req.Source = backup.InnerLocation(outer, j.Volume, j.ID), new(api.NewFilePath("./"+rest))
		if j.Excluded {
			return cluster.ENOENT.Errorf("the backup left out volume %s: any earlier backups of it are at %s", j.Volume, req.Location)
		}
		if req.Backup != 0 {
			if req.Backup, err = innerBackup(ctx, client, req.Location, *j); err != nil {
				return err
			}
		}
		if found, err = junctionsOf(ctx, client, req.Location, req.Backup); err != nil {
			return err
		}
	}
	return nil
}

// findJunction returns the junction of a backup through which a path leads, or nil, and the rest of the path.
// found belongs to the backup top. If that is a cluster's, it has the volumes in all junctions.
func findJunction(top, found backup.Junctions, source string) (_ *backup.Junction, rest string, _ error) {
	list, listedByTop := found.Junctions, !found.Included && top.Backup.Volume == backup.WholeCluster
	if listedByTop {
		list = found.Omitted
	}
	for _, j := range list {
		at := path.Join("/", found.Backup.Volume, string(j.Path))
		if strings.HasPrefix(string(j.Path), strings.TrimSuffix(source, "/")+"/") {
			return nil, "", RefuseOmission(at)
		}
		rest, inside := strings.CutPrefix(source+"/", string(j.Path)+"/")
		if !inside {
			continue
		}
		if !listedByTop {
			return &j, rest, nil
		}
		i := slices.IndexFunc(top.Junctions, func(v backup.Junction) bool { return v.ID == j.ID })
		if i < 0 {
			return nil, "", cluster.ENOENT.Errorf("backup %d at %s lacks the volume in the junction %q", top.Backup.Number, top.Location, at)
		}
		return &top.Junctions[i], rest, nil
	}
	if found.Backup.Volume == backup.WholeCluster {
		return nil, "", cluster.ENOENT.Errorf("backup %d at %s has no volume for %q: see `hawser backup list`", top.Backup.Number, top.Location, source)
	}
	return nil, "", nil
}

// RefuseOmission returns the error for the copy of a tree that contains a junction.
func RefuseOmission(junction string) error {
	return cluster.EINVAL.Errorf("the copy would lack the files in the junction %q: restore the rest with --junctions=false, and those files separately", junction)
}

// innerBackup returns the backup that an outer one has of the volume in a junction: the last intact one at
// the volume's location that is not newer. It fails with ENOENT if there is none.
func innerBackup(ctx context.Context, client *api.Endpoints, location string, j backup.Junction) (uint64, error) {
	list, err := request(ctx, func(ctx context.Context, location string) (api.BackupList, error) {
		return client.ListBackups(ctx, location, listedBackups)
	}, location)
	if err != nil {
		return 0, err
	}
	for _, b := range slices.Backward(list.Backups) {
		if b.Error == "" && !b.Time.After(j.Until) {
			return b.Number, nil
		}
	}
	return 0, cluster.ENOENT.Errorf("%q has no intact backup from %s or earlier: choose another backup, or restore from that destination itself",
		location, j.Until.Format(time.RFC3339))
}

// start begins to restore a volume, or finds that an earlier run has.
func (r *Restore) start(ctx context.Context, p part) error {
	if _, ok := r.started[p.location]; ok {
		return nil
	}
	req := r.Request
	req.Location, req.Volume, req.Backup = p.location, p.volume, p.number
	if req.Settings != nil {
		req.Settings = new(*req.Settings)
		req.Settings.BeforeJunctions = true
	}
	if !r.IgnoreSpace {
		room := r.room
		room.Add(ctx, req)
		if err := room.Check(ctx); err != nil {
			return err
		}
		r.room = room
	}
	j, err := restoreVolume(ctx, r.Client, req)
	if err == nil {
		r.started[p.location] = j
	}
	return err
}

// restoreVolume starts or resumes a restore. If an earlier run's job has made the volume writable,
// the volume refuses another one, and restoreVolume returns that job, even if it has yet to end.
func restoreVolume(ctx context.Context, client *api.Endpoints, req api.BackupRequest) (api.BackupJob, error) {
	j, err := request(ctx, client.RestoreBackup, req)
	if !errors.Is(err, cluster.EEXIST) {
		return j, err
	}
	jobs, _ := request(ctx, client.BackupJobs, req.Volume) // otherwise, EEXIST stands
	earlier, _ := findJob(jobs, backup.TypeRestore, req.Location)
	if earlier.Last != nil && !earlier.Options.Follow && (req.Backup == 0 || req.Backup == earlier.Last.Number) {
		return earlier, nil
	}
	return j, err
}

func (r *Restore) addJunction(ctx context.Context, at, volume string) error {
	added, err := request(ctx, r.Client.AddJunction, api.JunctionRequest{FilePath: api.NewFilePath(at), Volume: volume})
	if err != nil {
		return fmt.Errorf("it is restored as /%s, but its junction was not added: %w", volume, err)
	}
	for _, notice := range added.Notices {
		r.Notice(notice)
	}
	return nil
}
