package tree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
)

// A Room compares the space that restores need with the free space, before they begin. It ignores
// a request that fails, because the restore meets that failure too, and explains it better.
type Room struct {
	Client *api.Endpoints

	shares []backup.Share
	cold   uint64 // the bytes among them that a take-over with all remotes would send there
}

// Add counts the restore of a volume, unless that has begun.
func (r *Room) Add(ctx context.Context, req api.BackupRequest) {
	jobs, _ := request(ctx, r.Client.BackupJobs, req.Volume)
	if req.Source != nil || slices.ContainsFunc(jobs, func(j api.BackupJob) bool { return j.Type == backup.TypeRestore }) {
		return
	}
	found, err := junctionsOf(ctx, r.Client, req.Location, req.Backup)
	if err != nil {
		return
	}
	if saved := found.Backup.Contents; saved != nil && r.getsSavedClasses(ctx, req) {
		r.addInClasses(ctx, saved, cmp.Or(req.Settings, &backup.SettingsRequest{}))
	} else {
		r.addInRoot(ctx, req.Volume, &found.Backup.Summary)
	}
}

// getsSavedClasses reports whether a request gives the files the classes that their backup has.
func (r *Room) getsSavedClasses(ctx context.Context, req api.BackupRequest) bool {
	if req.Settings != nil && req.Settings.KeepClass {
		return false
	}
	if req.Settings != nil && req.Settings.Scope == "" {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	root, err := r.Client.Class(ctx, "/"+strings.Trim(req.Volume, "/"))
	if err != nil {
		return errors.Is(err, cluster.ENOENT)
	}
	class := cluster.Class{Copies: root.Copies}
	if root.MinCopies != nil {
		class.MinCopies = *root.MinCopies
	}
	class.Code, _ = cluster.ParseCode(root.Code)
	class.Disk, _ = cluster.ParseDiskClass(root.Disk)
	class.Unit, _ = cluster.ParseStripeUnit(root.Unit)
	return root.Remote == "" && !backup.IsChosen(class)
}

func (r *Room) addInClasses(ctx context.Context, saved *backup.Contents, req *backup.SettingsRequest) {
	shares, inRemotes := saved.Split(func(name string) bool { return req.TakeOver && (req.Scope != "" || req.Remotes[name] != "") })
	_, cold := saved.Split(func(string) bool { return true })
	r.cold += cold - inRemotes
	for _, s := range shares {
		s.Form, _ = s.Nearest(func(f backup.Form) (bool, error) {
			if f.Code.IsZero() && f.Disk == cluster.AnyDisk {
				return true, nil
			}
			check, err := request(ctx, r.Client.CheckClass, api.Class{Copies: f.Copies, Code: f.Code.String(), Disk: f.Disk.String()})
			return check.Problem == "", err
		})
		r.shares = append(r.shares, s)
	}
}

// addInRoot counts a backup whose files all get the class of the volume's root.
func (r *Room) addInRoot(ctx context.Context, name string, saved *backup.Summary) {
	root, err := request(ctx, r.Client.Class, "/"+strings.Trim(name, "/"))
	if errors.Is(err, cluster.ENOENT) {
		root, err = api.Class{Copies: 3}, nil
	}
	if err != nil || root.Remote != "" { // it is unknown how much of the data stays on the disks
		return
	}
	s := backup.Share{
		Bytes:  saved.WrittenBytes(),
		Copies: root.Copies,
	}
	s.Code, _ = cluster.ParseCode(root.Code)
	s.Disk, _ = cluster.ParseDiskClass(root.Disk)
	r.shares = append(r.shares, s)
}

// Check returns ENOSPC if the counted restores do not fit on the disks.
func (r *Room) Check(ctx context.Context) error {
	if len(r.shares) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	status, _ := r.Client.Status(ctx)
	return r.checkStores(status.Cluster.Stores)
}

func (r *Room) checkStores(all []member.StoreStatus) error {
	for disk := range cluster.DiskClass(cluster.DiskClasses) {
		stores := slices.DeleteFunc(slices.Clone(all), func(s member.StoreStatus) bool {
			unknown := s.Free == 0 && !s.Full
			return unknown || strings.Contains(s.State, "draining") || disk != cluster.AnyDisk && s.Disk != disk.String()
		})
		shares := slices.DeleteFunc(slices.Clone(r.shares), func(s backup.Share) bool { return !disk.Suits(s.Disk) })
		if need, free := measure(shares, stores); len(stores) > 0 && need > free {
			return r.refusal(disk, need, free)
		}
	}
	return nil
}

// measure returns the space that some data needs, and the free space that it can use. A store holds
// at most one copy or shard of each blob, so a large store cannot make up for small ones.
func measure(shares []backup.Share, stores []member.StoreStatus) (need, free uint64) {
	var perStore uint64
	for _, s := range shares {
		s.Copies = uint8(min(int(s.Copies), len(stores)))
		need += volume.Footprint(s.Apply(cluster.Class{}), s.Bytes)
		perStore += s.Bytes/uint64(s.Code.Takes()) + 1
	}
	for _, s := range stores {
		free += min(s.Free, perStore)
	}
	return need, free
}

func (r *Room) refusal(disk cluster.DiskClass, need, free uint64) error {
	disks, remedy := "the disks", "add disks"
	if disk != cluster.AnyDisk {
		disks = fmt.Sprint("the disks of class ", disk)
	}
	if r.cold > 0 {
		remedy = fmt.Sprintf("let %s of cold data go to its remotes, which needs those and --take-over, or add disks",
			humanize.IBytes(r.cold))
	}
	return cluster.ENOSPC.Errorf("the restore needs %s of space on %s, and %s is free for it: %s; --ignore-space begins anyway",
		humanize.IBytes(need), disks, humanize.IBytes(free), remedy)
}

// ClusterNeed returns the space for the newest backups of the volumes of a whole cluster.
func ClusterNeed(ctx context.Context, client *api.Endpoints, location string) (*backup.Need, error) {
	outer, err := junctionsOf(ctx, client, location, 0)
	if err != nil {
		return nil, err
	}
	newest := make([]backup.Junctions, len(outer.Junctions))
	outcomes := inner.InParallel(ctx, len(newest), func(ctx context.Context, i int) (err error) {
		if j := outer.Junctions[i]; j.IsBackedUp() {
			newest[i], err = client.BackupJunctions(ctx, backup.InnerLocation(outer.Location, j.Volume, j.ID), 0)
		}
		return err
	})
	var need backup.Need
	for i, err := range outcomes {
		if err != nil {
			return nil, fmt.Errorf("volume %s: %w", outer.Junctions[i].Volume, err)
		}
		need.Add(&newest[i].Backup.Summary)
	}
	return &need, nil
}
