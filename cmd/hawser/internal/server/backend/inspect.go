package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/check"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/vfs/adapter"
	"github.com/hawserfs/hawser/vfs/tier"
)

// inspectionService checks the cluster and the copies of single files. It changes nothing.
type inspectionService struct {
	member  *member.Node
	data    *datapath.Path
	remotes *remotes.Pool
}

// Check checks the running cluster, and passes its progress and findings to report.
func (svc *inspectionService) Check(ctx context.Context, req api.CheckRequest, report func(api.CheckEvent)) (api.CheckSummary, error) {
	return check.Live(ctx, svc.member, svc.data, svc.remotes.OpenForJob, req, inFirstPool(svc.member), report)
}

// fileReaders is the number of copies that are checked concurrently.
const fileReaders = 8

const (
	// maxFileExtents is the most extents of a file that File lists in full.
	maxFileExtents = 100_000
	// fileSample is how many extents File lists of a larger file, and how many further blobs that lack a copy.
	fileSample = 1000
	// fileLookupTimeout bounds the wait for the volume's leader. The rest of File takes as long as the file needs.
	fileLookupTimeout = 30 * time.Second
)

// File describes a file's extents and blobs, and the health of each copy. With verify, it also
// reads every copy.
func (svc *inspectionService) File(ctx context.Context, path string, verify bool) (api.File, error) {
	lookupCtx, cancel := context.WithTimeout(ctx, fileLookupTimeout)
	defer cancel()
	v, a, err := Lookup(lookupCtx, svc.member, path)
	if err != nil {
		return api.File{}, err
	}
	view := v.View()
	f := api.File{
		FilePath: api.NewFilePath(path), Volume: v.Name(), Ino: uint64(a.Ino), Type: typeName(a.Type), Size: a.Size, Used: a.Used,
		Class: className(a.Class) + describeTier(svc.member, a.Class.Remote, a.Class.RemoteAfter).Settings(", "),
	}
	if a.Type != cluster.TypeRegular {
		return f, nil
	}
	r, err := svc.member.Registry()
	if err != nil {
		return f, err
	}
	listExtents(&f, view, a.Ino)
	listed := map[string]bool{}
	for _, e := range f.Extents {
		listed[e.Blob] = true
	}
	for ids := range slices.Chunk(adapter.FileBlobs(view, a.Ino), fileSample) {
		for _, b := range svc.checkBlobs(ctx, r, v, ids, verify) {
			whole := countHealth(&f.Health, &b)
			notable := !whole && f.Health.Degraded+f.Health.Lost <= fileSample
			if f.OmittedExtents == 0 || listed[b.Blob] || notable {
				f.Blobs = append(f.Blobs, b)
			} else {
				f.OmittedBlobs++
			}
		}
		if ctx.Err() != nil {
			break
		}
	}
	return f, ctx.Err()
}

// listExtents fills in the extents of a file.
func listExtents(f *api.File, view volume.View, ino cluster.Ino) {
	total := 0
	view.Extents(ino, 0, ^uint64(0), func(e *volume.Extent) bool {
		total++
		if total <= maxFileExtents {
			x := api.FileExtent{Off: e.Off, Len: uint64(e.Len), Inline: e.Blob == 0}
			if e.Blob != 0 {
				x.Blob, x.At = e.Blob.String(), e.BlobOff
			}
			f.Extents = append(f.Extents, x)
		}
		return true
	})
	if total > maxFileExtents {
		f.Extents, f.OmittedExtents = f.Extents[:fileSample], total-fileSample
	}
}

// checkBlobs describes blobs, and the health of their copies.
func (svc *inspectionService) checkBlobs(ctx context.Context, r registry.View, v *member.Volume, ids []cluster.BlobID, verify bool) (blobs []api.FileBlob) {
	view := v.View()
	var asks errgroup.Group
	asks.SetLimit(fileReaders)
	for _, id := range ids {
		blob, ok := view.Blob(id)
		if !ok {
			continue // freed meanwhile
		}
		set, _ := view.ReplicaSet(blob.Set)
		set.Members = view.BlobMembers(&blob, &set)
		fb := api.FileBlob{
			Blob: id.String(), Len: blob.Len, CRC: blob.CRC, Refs: blob.Refs, Set: blob.Set, State: setState(set.State),
			Copies: make([]api.FileCopy, len(set.Members)), Need: 1,
		}
		if blob.Kind == volume.Coded {
			fb.Code, fb.Need = set.Code.String(), int(set.Code.K)
		}
		if o, remote := view.Object(&blob); remote {
			fb.Remote, fb.Key, fb.State, fb.Copies = describeTier(svc.member, o.Remote, 0).Remote, o.Key, "offloaded", make([]api.FileCopy, 1)
			if fb.Encryption = svc.remotes.KeyName(o.KeyID); o.Imported() {
				fb.State = "imported"
			}
			asks.Go(func() error {
				svc.checkObject(ctx, &fb.Copies[0], &o, verify)
				return nil
			})
		}
		blobs = append(blobs, fb)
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
				svc.checkCopy(ctx, c, want.Key, want.Len, want.CRC, want.Coded, verify)
				return nil
			})
		}
	}
	_ = asks.Wait() // the functions never return an error
	return blobs
}

// countHealth counts a blob, and reports whether it has all its copies.
func countHealth(h *api.FileRedundancy, b *api.FileBlob) (whole bool) {
	there := 0
	for _, c := range b.Copies {
		if c.There {
			there++
		}
	}
	switch {
	case there == len(b.Copies):
		h.Whole++
	case there >= b.Need:
		h.Degraded++
	default:
		h.Lost++
	}
	return there == len(b.Copies)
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
func (svc *inspectionService) checkCopy(ctx context.Context, c *api.FileCopy, key cluster.BlobKey, n, crc uint32, coded, verify bool) {
	addr, up := svc.member.Addr(c.Store)
	if !up {
		c.Health = "down"
		return
	}
	ctx, cancel := context.WithTimeout(ctx, jobs.FetchTimeout)
	defer cancel()
	info, err := svc.data.Client.Stat(ctx, addr, c.Store, key)
	if err == nil && !coded && (info.Len != n || info.CRC != crc) {
		c.Health, c.Why = "other", fmt.Sprintf("%d bytes with checksum %08x", info.Len, info.CRC)
		return
	}
	c.Health = "ok"
	if err == nil && verify {
		buf, e := svc.data.Client.Get(ctx, addr, c.Store, key, 0, info.Len)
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

// checkObject fills in the health of a remote blob's only copy.
func (svc *inspectionService) checkObject(ctx context.Context, c *api.FileCopy, o *volume.Object, verify bool) {
	ctx, cancel := context.WithTimeout(ctx, jobs.FetchTimeout)
	defer cancel()
	err := tier.Reader{Open: svc.remotes.Open}.Verify(ctx, o, verify)
	switch c.There = err == nil; {
	case c.There && verify:
		c.Health = "verified"
	case c.There:
		c.Health = "ok"
	case errors.Is(err, objstore.ErrNotFound):
		c.Health, c.Why = "missing", err.Error()
	case tier.Damaged(err):
		c.Health, c.Why = "damaged", err.Error()
	default:
		c.Health, c.Why = "not reached", err.Error()
	}
}
