package backend

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// fileReaders is the number of copies that are checked concurrently.
const fileReaders = 8

// maxFileExtents limits the extents of a file that File can describe.
const maxFileExtents = 100_000

// File describes a file's extents and blobs, and the health of each copy. With verify, it also
// reads every copy.
func (b *Backend) File(ctx context.Context, path string, verify bool) (api.File, error) {
	v, a, err := b.Lookup(ctx, path)
	if err != nil {
		return api.File{}, err
	}
	view := v.View()
	f := api.File{
		Path: path, Volume: v.Name(), Ino: uint64(a.Ino), Type: typeName(a.Type), Size: a.Size, Used: a.Used,
		Class: className(a.Class) + b.describeTier(a.Class.Remote, a.Class.RemoteAfter).Settings(", "),
	}
	if a.Type != cluster.TypeRegular {
		return f, nil
	}
	view.Extents(a.Ino, 0, ^uint64(0), func(e *volume.Extent) bool {
		x := api.FileExtent{Off: e.Off, Len: uint64(e.Len), Inline: e.Blob == 0}
		if e.Blob != 0 {
			x.Blob, x.At = e.Blob.String(), e.BlobOff
		}
		f.Extents = append(f.Extents, x)
		return len(f.Extents) < maxFileExtents
	})
	if len(f.Extents) == maxFileExtents {
		return f, cluster.EFBIG.Errorf("%s has more than %d extents", path, maxFileExtents)
	}
	r, err := b.cfg.Member.Registry()
	if err != nil {
		return f, err
	}
	var asks errgroup.Group
	asks.SetLimit(fileReaders)
	for _, id := range adapter.FileBlobs(view, a.Ino) {
		blob, ok := view.Blob(id)
		if !ok {
			continue // freed meanwhile
		}
		set, _ := view.ReplicaSet(blob.Set)
		fb := api.FileBlob{
			Blob: id.String(), Len: blob.Len, CRC: blob.CRC, Refs: blob.Refs, Set: blob.Set, State: setState(set.State),
			Copies: make([]api.FileCopy, len(set.Members)), Need: 1,
		}
		if blob.Kind == volume.Coded {
			fb.Code, fb.Need = set.Code.String(), int(set.Code.K)
		}
		if o, remote := view.Object(&blob); remote {
			fb.Remote, fb.Key, fb.State, fb.Copies = b.describeTier(o.Remote, 0).Remote, o.Key, "offloaded", make([]api.FileCopy, 1)
			if o.Imported() {
				fb.State = "imported"
			}
			asks.Go(func() error {
				b.checkObject(ctx, &fb.Copies[0], &o, verify)
				return nil
			})
		}
		f.Blobs = append(f.Blobs, fb)
		for i, m := range set.Members {
			c := &fb.Copies[i]
			c.Store = m
			if s, ok := r.Store(m); ok {
				c.Node = s.Node
			}
			want, ok := adapter.Want(view, v.Info.ID, m, blob.Stored)
			if !ok {
				c.Health = "other"
				continue
			}
			c.Shard = want.Key.Shard
			asks.Go(func() error {
				b.checkCopy(ctx, c, want.Key, want.Len, want.CRC, want.Coded, verify)
				return nil
			})
		}
	}
	_ = asks.Wait() // the functions never return an error
	for i := range f.Blobs {
		need, there := f.Blobs[i].Need, 0
		for _, c := range f.Blobs[i].Copies {
			if c.There {
				there++
			}
		}
		switch {
		case there == len(f.Blobs[i].Copies):
			f.Health.Whole++
		case there >= need:
			f.Health.Degraded++
		default:
			f.Health.Lost++
		}
	}
	return f, ctx.Err()
}

// className formats a class, and omits the optional settings that have their defaults.
func className(c cluster.Class) string {
	s := fmt.Sprintf("%v, copies=%d", c.Consistency, c.Copies)
	if c.MinCopies != 0 {
		s += fmt.Sprintf(", min_copies=%d", c.MinCopies)
	}
	if !c.Code.IsZero() {
		s += fmt.Sprintf(", ec=%v", c.Code)
	}
	if c.Disk != cluster.AnyDisk {
		s += fmt.Sprintf(", disk=%v", c.Disk)
	}
	if c.Unit != cluster.NoUnit {
		s += fmt.Sprintf(", unit=%v", c.Unit)
	}
	if c.ReadAhead != cluster.AdaptiveReadAhead {
		s += fmt.Sprintf(", readahead=%v", c.ReadAhead)
	}
	return s
}

// checkCopy fills in the health of a copy.
func (b *Backend) checkCopy(ctx context.Context, c *api.FileCopy, key cluster.BlobKey, n, crc uint32, coded, verify bool) {
	addr, up := b.cfg.Member.Addr(c.Store)
	if !up {
		c.Health = "down"
		return
	}
	ctx, cancel := context.WithTimeout(ctx, jobs.FetchTimeout)
	defer cancel()
	info, err := b.cfg.Data.Client.Stat(ctx, addr, c.Store, key)
	if err == nil && !coded && (info.Len != n || info.CRC != crc) {
		c.Health, c.Why = "other", fmt.Sprintf("%d bytes with checksum %08x", info.Len, info.CRC)
		return
	}
	c.Health = "ok"
	if err == nil && verify {
		buf, e := b.cfg.Data.Client.Get(ctx, addr, c.Store, key, 0, info.Len)
		err = e
		buf.Release()
		c.Health = "verified"
	}
	if c.There = err == nil; c.There {
		return
	}
	c.Why = err.Error()
	switch {
	case errors.Is(err, cluster.ENOBLOB):
		c.Health = "missing"
	case errors.Is(err, cluster.ECORRUPT), errors.Is(err, cluster.EIO):
		c.Health = "damaged"
	default:
		c.Health = "not reached"
	}
}

func setState(s volume.SetState) string {
	switch s {
	case volume.Writable:
		return "writable"
	case volume.ReadOnly:
		return "read-only"
	}
	return "retired"
}

func typeName(t cluster.FileType) string {
	names := map[cluster.FileType]string{
		cluster.TypeRegular: "file", cluster.TypeDirectory: "directory", cluster.TypeSymlink: "symbolic link", cluster.TypeBlock: "block device",
		cluster.TypeChar: "character device", cluster.TypeFIFO: "FIFO", cluster.TypeSocket: "socket",
	}
	return names[t]
}
