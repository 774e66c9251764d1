package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/wait"
)

// maxKeepRemoved equals the limit of volumes.keep_removed.
const maxKeepRemoved = 365 * 24 * time.Hour

// maxStaleWait bounds the wait of a removal for its files to become stale, and stalePoll is its step.
const maxStaleWait, stalePoll = 30 * time.Second, 20 * time.Millisecond

// trashService moves and removes whole trees, and lists, restores and frees the removed ones.
type trashService struct {
	member *member.Node
	keep   time.Duration
}

// RemoveTree takes a file or tree out of the namespace. The volume's leader frees it when it is due.
func (svc *trashService) RemoveTree(ctx context.Context, req api.RemoveTreeRequest) (api.Removal, error) {
	name, keep := path.Clean("/"+req.Exact()), svc.keep
	if req.Keep != nil {
		keep = *req.Keep
	}
	switch _, rest := splitVolume(name); {
	case rest == "":
		return api.Removal{}, cluster.EINVAL.Errorf("%q is not below the root of a volume: give a path such as /main/data, or use `hawser volume delete`", name)
	case len(rest) >= volume.MaxRemovalPath:
		return api.Removal{}, cluster.ENAMETOOLONG.Errorf("the path is longer than %d bytes: remove a directory above it", volume.MaxRemovalPath)
	case keep < 0 || keep > maxKeepRemoved || req.Now && req.Keep != nil:
		return api.Removal{}, cluster.EINVAL.Errorf("a removed tree is either freed now, or kept for at most 365 days")
	case req.Now:
		keep = 0
	}
	r, err := svc.remove(ctx, name, keep)
	if req.MissingOK && errors.Is(err, cluster.ENOENT) {
		return api.Removal{FilePath: api.NewFilePath(name)}, nil
	}
	return r, err
}

func (svc *trashService) remove(ctx context.Context, name string, keep time.Duration) (api.Removal, error) {
	v, a, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return api.Removal{}, err
	}
	_, rest := splitVolume(name)
	c := volume.RemoveTree{Dir: v.View().DirAt(path.Dir("/" + rest)), Name: path.Base(rest), Ino: a.Ino, Path: "/" + rest}
	unsealed, err := svc.endUserSeals(ctx, v, &c)
	if err != nil {
		return api.Removal{}, err
	}
	busy, err := svc.busyDirs(ctx, v, a.Ino)
	if err != nil {
		return api.Removal{}, err
	}
	c.Keep = slices.Sorted(maps.Keys(busy))
	now := v.Group.Now()
	if keep > 0 { // a Due of 0 has come whatever the clock says
		c.Due = now + cluster.Time(keep)
	}
	if err := commitAt(ctx, v, path.Dir(name), c.Dir, c); err != nil {
		return api.Removal{}, explainRemoval(v, &c, busy, nil, err)
	}
	if volume.FeatureTrashMarks.Check(svc.member.Level()) == nil {
		awaitStale(ctx, v, c.Ino)
	}
	r, ok := v.View().Removal(c.Ino)
	if !ok { // it is freed already
		r = volume.Removal{Ino: c.Ino, Path: c.Path, Removed: now, Freeing: true}
	}
	removal := describeRemoval(v, &r)
	removal.EndedSeals = unsealed
	return removal, nil
}

// awaitStale waits until the files of a removal are marked or freed, so that no client can open one by a name that
// it has cached. The leader's jobs do that, and go on if the wait ends first.
func awaitStale(ctx context.Context, v *member.Volume, root cluster.Ino) {
	ctx, cancel := context.WithTimeout(ctx, maxStaleWait)
	defer cancel()
	for {
		_, exists := v.View().Removal(root)
		_, marked := v.View().RemovalSize(root)
		if !exists || marked || !wait.Sleep(ctx, stalePoll) {
			return
		}
	}
}

// endUserSeals unseals what users have sealed in the tree of a removal, waits until that is writable, and
// returns the number of those seals. It ends no seal while anything else is in the way of the removal.
func (svc *trashService) endUserSeals(ctx context.Context, v *member.Volume, c *volume.RemoveTree) (int, error) {
	ended := map[uint64]bool{}
	for {
		seals := v.View().UserSealsIn(c.Ino)
		if len(seals) == 0 {
			return len(ended), nil
		}
		busy, err := svc.busyDirs(ctx, v, c.Ino)
		if err != nil {
			return 0, err
		}
		if errno := removalRefusal(v.View(), c, busy, seals); errno != cluster.OK {
			return 0, explainRemoval(v, c, busy, seals, errno)
		}
		for _, s := range seals {
			if _, err := safety.EndUserSeal(ctx, v, &s); err != nil {
				return 0, err
			}
			ended[s.ID] = true
		}
		if !wait.Sleep(ctx, safety.UnsealPoll) {
			return 0, ctx.Err()
		}
	}
}

// removalRefusal predicts the error of a removal after some seals have ended.
func removalRefusal(v volume.View, c *volume.RemoveTree, busy map[cluster.Ino]string, ended []volume.Seal) cluster.Errno {
	_, errno := v.ObstacleBesides(c.Ino, slices.Sorted(maps.Keys(busy)), ended)
	_, mirror := v.Mirror()
	switch {
	case inodeAt(v, c.Path) != c.Ino:
		return cluster.ENOENT
	case mirror:
		return cluster.EROFS
	case errno == cluster.OK && len(v.Removals()) >= volume.MaxRemovals:
		return cluster.ENOSPC
	}
	return errno
}

// busyDirs returns the directories that the tree at top must not contain, each with its use and a remedy.
func (svc *trashService) busyDirs(ctx context.Context, v *member.Volume, top cluster.Ino) (map[cluster.Ino]string, error) {
	table, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return nil, err
	}
	busy, view := map[cluster.Ino]string{}, v.View()
	for _, x := range importer.All(view) {
		if x.Active() {
			busy[x.Root] = "is being imported: wait, or run `hawser dataset cancel`"
		}
	}
	for _, root := range migrate.Unfinished(view) {
		busy[root] = "is being migrated: wait, or run `hawser migrate cancel`"
	}
	for _, j := range view.Jobs(backup.TypeExtract) {
		if _, rest := splitVolume(path.Dir(j.Name)); j.State == volume.JobActive {
			busy[view.DirAt(rest)] = "receives a restore from a backup: wait, or run `hawser backup cancel`"
		}
	}
	for _, e := range table.Exports {
		if e.Dir.Volume == v.Info.ID {
			busy[e.Dir.Ino] = "is exported: run `hawser export remove` first"
		}
	}
	r, err := svc.member.Registry()
	if err != nil {
		return nil, err
	}
	// There can be more attached claims than a command can hold, so it gets only one that is in the way.
	for dirs := range slices.Chunk(r.AttachedDirs(v.Info.ID, ""), attachedStep) {
		if dir, _ := view.ObstacleBesides(top, dirs, view.Seals()); slices.Contains(dirs, dir) {
			busy[dir] = "is exported to a Kubernetes node: stop its pods, or run `hawser export remove` first"
			break
		}
	}
	return busy, nil
}

// attachedStep is how many attached directories are located at once, well within the bound of RemovalObstacle.
const attachedStep = 4096

// explainRemoval adds the cause and a remedy to the error of a RemoveTree. The seals in ended are not the cause.
func explainRemoval(v *member.Volume, c *volume.RemoveTree, busy map[cluster.Ino]string, ended []volume.Seal, err error) error {
	name := "/" + v.Name() + c.Path
	switch {
	case errors.Is(err, cluster.ENOSPC) && len(v.View().Removals()) >= volume.MaxRemovals:
		return cluster.ENOSPC.Errorf("volume %s holds %d removed trees, which is the limit: see `hawser rm list` and `hawser rm free`", v.Name(), volume.MaxRemovals)
	case errors.Is(err, cluster.EEXIST):
		return cluster.EEXIST.Errorf("another hard link of %q is removed and not freed yet: see `hawser rm list` and `hawser rm free`", name)
	}
	return explainObstacle(v, "remove", name, c.Ino, busy, ended, err)
}

// explainObstacle explains the errors that a removal and a move have in common. The tree's root top is at name.
func explainObstacle(v *member.Volume, verb, name string, top cluster.Ino, busy map[cluster.Ino]string, ended []volume.Seal, err error) error {
	view := v.View()
	dir, errno := view.ObstacleBesides(top, slices.Sorted(maps.Keys(busy)), ended)
	obstacle := "/" + v.Name() + view.DirPaths([]cluster.Ino{dir})[dir]
	onPath := isWithin(name, obstacle) || isWithin(obstacle, name) // the dataset of another hard link may be outside a token's tree
	_, mirror := view.Mirror()
	switch {
	case errors.Is(err, cluster.ENOENT), errors.Is(err, cluster.ESTALE):
		return cluster.ENOENT.Errorf("%q was moved or removed meanwhile", name)
	case errors.Is(err, cluster.EROFS) && mirror:
		return cluster.EROFS.Errorf("volume %s is read-only while it is restored or follows backups", v.Name())
	case errors.Is(err, cluster.EROFS) && errno == cluster.EROFS && onPath:
		return errno.Errorf("cannot %s %q, because %q is sealed: run `hawser dataset unseal` first", verb, name, obstacle)
	case errors.Is(err, cluster.EROFS):
		return cluster.EROFS.Errorf("cannot %s %q, because it or a directory that would change is sealed: see `hawser dataset list`", verb, name)
	case errors.Is(err, cluster.EPERM):
		return cluster.ECONFLICT.Errorf("cannot %s %q, because it is or contains a junction: run `hawser junction remove` first", verb, name)
	case errors.Is(err, cluster.ELOOP):
		return cluster.ELOOP.Errorf("cannot tell whether %q contains an export or a seal, because those are nested too deeply", name)
	case errors.Is(err, cluster.ECONFLICT) && busy[dir] != "":
		return cluster.ECONFLICT.Errorf("cannot %s %q, because %q %s", verb, name, obstacle, busy[dir])
	case errors.Is(err, cluster.ECONFLICT):
		return cluster.ECONFLICT.Errorf("cannot %s %q while a snapshot is being restored into it: see `hawser snapshot list`", verb, name)
	}
	return err
}

func describeRemoval(v *member.Volume, r *volume.Removal) api.Removal {
	described := api.Removal{
		FilePath: api.NewFilePath("/" + v.Name() + r.Path), ID: strconv.FormatUint(uint64(r.Ino), 10),
		Removed: time.Unix(0, int64(r.Removed)), Due: time.Unix(0, int64(max(r.Due, r.Removed))),
		Freeing: r.Freeing, FreedFiles: r.Freed.Inodes, FreedBytes: r.Freed.Bytes, Automatic: v.View().IsBin(r),
	}
	if size, known := v.View().RemovalSize(r.Ino); known {
		described.Size = &api.RemovalSize{Files: size.Inodes, Bytes: size.Bytes}
	}
	return described
}

func describeAside(v *member.Volume, a *volume.ListedAside) api.Removal {
	name := "/" + v.Name() + a.Path
	return api.Removal{
		FilePath: api.NewFilePath(name), Origin: api.NewFilePath(path.Dir(name)), ID: fmt.Sprint(uint64(a.Dir), a.Name),
		Removed: time.Unix(0, int64(cmp.Or(a.Since, a.File.Ctime))), Size: &api.RemovalSize{Files: 1, Bytes: a.File.Used},
		InUse: &api.FileUser{UID: a.UID, Machine: a.Owner()},
	}
}

// Removals lists the removals at and below a path and the bins that hold it, or all if it is
// empty. Each volume's oldest is first, and its hidden names are last.
func (svc *trashService) Removals(ctx context.Context, name string) ([]api.Removal, error) {
	volumes, prefix := liveVolumes(svc.member), strings.TrimSuffix(path.Clean("/"+name), "/")+"/"
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return nil, err
	}
	if vol, _ := splitVolume(name); vol != "" {
		v, _, err := Lookup(ctx, svc.member, "/"+vol)
		if err != nil {
			return nil, err
		}
		volumes = []*member.Volume{v}
	}
	list := []api.Removal{}
	for _, v := range volumes {
		if err := whileInVolume(ctx, v, v.Sync); err != nil {
			return nil, err
		}
		for _, r := range v.View().Removals() {
			_, held := pathInBin(v.View(), &r, strings.TrimPrefix(prefix, "/"+v.Name()))
			if held || strings.HasPrefix("/"+v.Name()+r.Path+"/", prefix) {
				described := describeRemoval(v, &r)
				described.Origin = api.NewFilePath(path.Join("/"+v.Name(), v.View().RemovalOrigin(&r)))
				list = append(list, described)
			}
		}
		for _, a := range v.View().AsidesBelow(strings.TrimSuffix(strings.TrimPrefix(prefix, "/"+v.Name()), "/")) {
			list = append(list, describeAside(v, &a))
		}
	}
	return list, nil
}

// findRemovals returns the removals that a request matches, the latest first. There is at least one.
// With parts, a bin also matches the paths in it.
func (svc *trashService) findRemovals(ctx context.Context, req api.RemovalRequest, parts bool) (_ *member.Volume, found []volume.Removal, _ error) {
	vol, rest := splitVolume(req.Exact())
	v, _, err := Lookup(ctx, svc.member, "/"+vol)
	if err != nil {
		return nil, nil, err
	}
	if _, mirror := v.View().Mirror(); mirror {
		return nil, nil, cluster.EROFS.Errorf("volume %s is read-only while it is restored or follows backups", vol)
	}
	for _, r := range slices.Backward(v.View().Removals()) {
		below, held := pathInBin(v.View(), &r, "/"+rest)
		if (r.Path == "/"+rest || held && (parts || below == "")) && (req.ID == "" || req.ID == describeRemoval(v, &r).ID) {
			found = append(found, r)
		}
	}
	if len(found) == 0 {
		return v, nil, cluster.ENOENT.Errorf("there is no such removal of %q, or it is freed: see `hawser rm list`", req.Exact())
	}
	return v, found, nil
}

// UndoRemoval restores a removed tree, and returns it with its new path. It replaces nothing.
func (svc *trashService) UndoRemoval(ctx context.Context, req api.RemovalRequest) (api.Removal, error) {
	v, found, err := svc.findRemovals(ctx, req, true)
	if err != nil {
		return api.Removal{}, err
	}
	r := found[0]
	_, rest := splitVolume(req.Exact())
	from, to := "/"+rest, "/"+rest
	if req.To != nil {
		to, err = checkDestination(v, r.Ino, from, req.To.Exact())
		if err != nil {
			return api.Removal{}, err
		}
	}
	movesLinks := volume.FeatureTrashMarks.Check(svc.member.Level()) == nil
	if v.View().IsBin(&r) {
		return undoDeletions(ctx, v, &r, from, to, movesLinks)
	}
	r.Path = to
	c := volume.UndoRemoval{Ino: r.Ino, Dir: v.View().DirAt(path.Dir(r.Path)), Name: path.Base(r.Path), MovesLinks: movesLinks}
	name := "/" + v.Name() + r.Path
	if req.To == nil && c.Dir != 0 && c.Dir != r.Dir() { // the tree may rely on the permissions of its directory
		return api.Removal{}, cluster.ECONFLICT.Errorf("%q is not the directory from which the tree was removed: check who can enter it, and give the path with --to", path.Dir(name))
	}
	// Nobody could use the tree while it was in the trash.
	if err := v.Commit(ctx, volume.RestartAges{Inos: []cluster.Ino{r.Ino}}); err != nil {
		return api.Removal{}, err
	}
	switch err = commitAt(ctx, v, path.Dir(name), c.Dir, c); {
	case errors.Is(err, cluster.ENOENT) && inodeAt(v.View(), r.Path) == r.Ino: // the command was repeated
		err = nil
	case errors.Is(err, cluster.ENOENT), errors.Is(err, cluster.ECONFLICT):
		err = cluster.ECONFLICT.Errorf("the removal of %q can no longer be undone, because freeing has begun: restore it from a snapshot or a backup", req.Exact())
	case errors.Is(err, cluster.EEXIST):
		err = cluster.EEXIST.Errorf("%q exists, and an undo replaces nothing: rename it, or choose another path with --to", name)
	case errors.Is(err, cluster.ESTALE):
		err = cluster.ENOENT.Errorf("there is no directory %q: restore it first, or choose another path with --to", path.Dir(name))
	case errors.Is(err, cluster.EROFS):
		err = cluster.EROFS.Errorf("%q is sealed: choose another path with --to", path.Dir(name))
	}
	return describeRemoval(v, &r), err
}

// checkDestination checks the path to which a move or an undo is to bring the inode top, which is or was at from.
// It returns that path without its volume.
func checkDestination(v *member.Volume, top cluster.Ino, from, to string) (string, error) {
	vol, rest := splitVolume(to)
	if vol != v.Name() || rest == "" {
		return "", cluster.EXDEV.Errorf("%q is not a path below /%s: a tree cannot leave its volume", to, v.Name())
	}
	if rule, ok := lifecycle.ThreatToMoved(v.View(), from, "/"+rest); ok {
		kind := "lifecycle"
		if rule.Purges() {
			kind = "purge"
		}
		return "", cluster.ECONFLICT.Errorf("the %s rule of %q would delete the old files of the tree: choose a path outside that directory", kind, "/"+vol+rule.Dir)
	}
	if v.View().MoveNestsBeyond(top, v.View().DirAt(path.Dir("/"+rest)), api.MaxQuotaNesting) {
		return "", cluster.EINVAL.Errorf("more than %d quotas would nest at %q: remove one above it or in the tree (see `hawser quota list`)", api.MaxQuotaNesting, to)
	}
	return "/" + rest, api.CheckDirectoryName(path.Base(rest))
}

// MoveTree gives a file or tree another path in its volume. It replaces nothing.
func (svc *trashService) MoveTree(ctx context.Context, req api.MoveTreeRequest) error {
	name := path.Clean("/" + req.Exact())
	_, rest := splitVolume(name)
	if rest == "" {
		return cluster.EINVAL.Errorf("%q is not below the root of a volume: give a path such as /main/data", name)
	}
	v, a, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return err
	}
	to, err := checkDestination(v, a.Ino, "/"+rest, req.To.Exact())
	if err != nil {
		return err
	}
	if max(len(rest)+1, len(to)) > volume.MaxRemovalPath {
		return cluster.ENAMETOOLONG.Errorf("a path is longer than %d bytes", volume.MaxRemovalPath)
	}
	busy, err := svc.busyDirs(ctx, v, a.Ino)
	if err != nil {
		return err
	}
	err = v.Commit(ctx, volume.MoveTree{Ino: a.Ino, From: "/" + rest, To: to, Keep: slices.Sorted(maps.Keys(busy))})
	switch newName := "/" + v.Name() + to; {
	case err == nil:
		return nil
	case errors.Is(err, cluster.EEXIST):
		return cluster.EEXIST.Errorf("%q exists, and a move replaces nothing: choose a new name, or end a directory's path with a slash", newName)
	case errors.Is(err, cluster.ESTALE):
		return cluster.ENOENT.Errorf("there is no directory %q", path.Dir(newName))
	case errors.Is(err, cluster.EINVAL) && isWithin(newName, name):
		return cluster.EINVAL.Errorf("cannot move %q into itself", name)
	}
	return explainObstacle(v, "move", name, a.Ino, busy, v.View().Seals(), err)
}

// FreeRemoval ends the time in which a removal can be undone. The volume's leader then frees it.
// It also ends a hidden name.
func (svc *trashService) FreeRemoval(ctx context.Context, req api.RemovalRequest) (api.Removal, error) {
	v, found, err := svc.findRemovals(ctx, req, false)
	if v != nil && len(found) == 0 {
		_, rest := splitVolume(req.Exact())
		for _, a := range v.View().AsidesBelow("/" + rest) {
			if r := describeAside(v, &a); a.Path == "/"+rest && (req.ID == "" || req.ID == r.ID) {
				r.Freeing = true
				return r, v.Commit(ctx, volume.Remove{Cred: cluster.Cred{UID: a.UID}, Dir: a.Dir, Name: a.Name})
			}
		}
	}
	if err != nil {
		return api.Removal{}, err
	}
	if len(found) > 1 {
		return api.Removal{}, cluster.EINVAL.Errorf("%q was removed %d times: select one from `hawser rm list` with --id", req.Exact(), len(found))
	}
	r := found[0]
	r.Freeing = true
	return describeRemoval(v, &r), v.Commit(ctx, volume.FreeRemoval{Ino: r.Ino, Early: true})
}
