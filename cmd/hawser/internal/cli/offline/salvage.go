package offline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A salvage holds the locked data directories and scanned disks of stopped nodes.
type salvage struct {
	opened
	locks   []*os.File
	scanned []*segment.Salvage

	registry func() (registry.View, error) // loaded when it is first needed
	remotes  *remotes.Pool
	objects  *objectReader
	cache    blobCache
}

// openSalvage locks the data directories, recreates scratch, and scans the disks.
// It reports and skips unreadable disks.
func openSalvage(ctx context.Context, data, disks []string, spare SpareSecrets, scratch string, report, progress func(string)) (_ *salvage, err error) {
	s := &salvage{log: slog.New(slog.DiscardHandler), cache: newBlobCache()}
	s.registry = sync.OnceValues(func() (registry.View, error) {
		zero, err := s.salvaged(ctx, data, cluster.ClusterGroup, registry.New, report)
		if err != nil {
			return registry.View{}, err
		}
		return registry.View{Reader: zero.Reader()}, nil
	})
	s.remotes = remotes.NewPool(s.registry, s.log)
	s.remotes.Secrets = salvagedSecrets{member.NewSecretReader(s.registry, data...), spare}
	s.remotes.Directories = spare.Directories
	s.objects = &objectReader{ctx: ctx, open: s.remotes.Open, outages: map[cluster.RemoteID]outage{}}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	for _, dir := range data {
		lock, err := disk.LockDir(dir)
		if err != nil {
			return nil, err
		}
		s.locks = append(s.locks, lock)
		if err := member.CheckLevel(dir); err != nil {
			return nil, err
		}
	}
	s.scratch = scratch // without the locks, it may belong to another process
	if err := errors.Join(os.RemoveAll(scratch), os.MkdirAll(scratch, 0o700)); err != nil {
		return nil, err
	}
	for _, dir := range disks {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		disk, err := segment.OpenSalvage(nil, dir, func(i, of int) {
			if i%16 == 0 {
				progress(fmt.Sprintf("%s: scanning segment %d of %d", dir, i+1, of))
			}
		})
		if err != nil {
			report(fmt.Sprintf("failed to open disk %s: %v", dir, err))
			continue
		}
		progress(fmt.Sprintf("%s: %d blobs", dir, disk.Blobs()))
		s.scanned = append(s.scanned, disk)
	}
	return s, nil
}

func (s *salvage) blobsOf(view volume.View, id cluster.GroupID) blobReader {
	return blobReader{view, id, s.scanned, s.objects, s.cache}
}

func (s *salvage) close() error {
	s.remotes.Close()
	err := errors.Join(s.opened.close(), os.RemoveAll(s.scratch))
	for _, disk := range s.scanned {
		err = errors.Join(err, disk.Close())
	}
	for _, lock := range s.locks {
		err = errors.Join(err, lock.Close())
	}
	return err
}
