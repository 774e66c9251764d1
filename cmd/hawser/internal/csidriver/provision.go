package csidriver

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/wait"
)

// A provision is one attempt to create a claim.
type provision struct {
	*Controller
	parameters
	claim    claim
	capacity *csi.CapacityRange
	size     uint64

	// If the claim is not to be empty, it gets the files that source has in the volume's snapshot.
	source   claim
	snapshot string
}

// CreateVolume creates a claim, or continues where an earlier call for it stopped.
func (c *Controller) CreateVolume(ctx context.Context, req *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	p, err := c.newProvision(req)
	if err != nil {
		return nil, err
	}
	unlock, err := c.busy.lock(p.claim.id())
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := p.run(ctx); err != nil {
		return nil, err
	}
	return &csi.CreateVolumeResponse{Volume: &csi.Volume{
		VolumeId: p.claim.id(), CapacityBytes: int64(p.size), VolumeContext: p.attributes, ContentSource: req.VolumeContentSource,
	}}, nil
}

func (c *Controller) newProvision(req *csi.CreateVolumeRequest) (p *provision, err error) {
	p = &provision{Controller: c, capacity: req.CapacityRange}
	if req.Name == "" {
		return nil, invalid("the volume's name is missing")
	}
	if err := checkCapabilities(req.VolumeCapabilities...); err != nil {
		return nil, err
	}
	if p.parameters, err = parseParameters(req.Parameters); err != nil {
		return nil, err
	}
	if p.size, err = sizeFor(req.CapacityRange); err != nil {
		return nil, err
	}
	p.claim = claim{p.root, plainName(req.Name)}
	switch source := req.VolumeContentSource; {
	case source == nil:
		return p, nil
	case source.GetSnapshot() != nil:
		var s claimSnapshot
		s, err = parseSnapshot(source.GetSnapshot().SnapshotId)
		p.source, p.snapshot = s.source, s.volumeSnapshot()
	default:
		p.source, err = parseClaim(source.GetVolume().GetVolumeId())
		p.snapshot = p.claim.cloneSnapshot()
	}
	if err == nil && p.source.volume() != p.claim.volume() {
		err = invalid("the source is in volume %s, so the StorageClass's path must be there too", p.source.volume())
	}
	return p, err
}

func (p *provision) isClone() bool  { return p.snapshot == p.claim.cloneSnapshot() }
func (p *provision) hasClass() bool { return p.class != api.Class{} }

func (p *provision) run(ctx context.Context) error {
	if err := p.reserve(ctx); err != nil {
		return err
	}
	complete, err := p.exists(ctx, p.claim.data())
	switch {
	case err != nil:
		return err
	case complete:
		err = p.checkSize(ctx)
	default:
		if err = p.build(ctx); err != nil {
			return p.abandon(ctx, err)
		}
	}
	if err != nil || p.snapshot == "" {
		return err
	}
	if err := p.finishCopy(ctx); err != nil {
		// The claim exists, so Kubernetes must repeat the call, whatever the cause.
		return status.Errorf(codes.Unavailable, "the files are copied, but: %v", err)
	}
	return nil
}

// reserve creates the claim's directory and marks it with this request. It fails if the directory
// belongs to another request, or was not made by the driver.
func (p *provision) reserve(ctx context.Context) error {
	request, err := json.Marshal([]any{p.class, p.permissions, p.source.dir(), p.snapshot})
	if err != nil {
		return err
	}
	mark := p.claim.dir() + "/request-" + digest(string(request))
	d, err := p.server.Directory(ctx, p.claim.dir())
	if err != nil {
		return err
	}
	if d != nil && !d.Empty {
		if marked, err := p.exists(ctx, mark); err != nil || marked {
			return err
		}
		return status.Errorf(codes.AlreadyExists, "%s already exists, with other parameters or another source", p.claim.dir())
	}
	for _, dir := range []string{p.root, p.claim.dir(), mark} {
		exists, err := p.exists(ctx, dir)
		if err == nil && !exists {
			err = p.mkdir(ctx, dir, api.Permissions{Mode: 0o755})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *provision) mkdir(ctx context.Context, dir string, permissions api.Permissions) error {
	return p.server.CreateDirectory(ctx, api.DirectoryRequest{FilePath: api.NewFilePath(dir), Permissions: permissions})
}

// checkSize compares the request with a claim that already exists.
func (p *provision) checkSize(ctx context.Context) error {
	q, err := p.server.Quota(ctx, api.QuotaRequest{FilePath: api.NewFilePath(p.claim.dir())})
	if ignoreMissing(err) != nil {
		return err
	}
	if p.size = q.Size; !satisfies(q.Size, p.capacity) {
		return status.Errorf(codes.AlreadyExists, "%s already exists, with a size of %d bytes", p.claim.dir(), q.Size)
	}
	return nil
}

// build sets the class and the quota, and then creates the data directory.
func (p *provision) build(ctx context.Context) error {
	if class := p.class; p.hasClass() {
		class.FilePath = api.NewFilePath(p.claim.dir())
		if _, err := p.server.SetClass(ctx, class); err != nil {
			return err
		}
	}
	// A soft limit from an each-child quota could exceed the size.
	quota := api.QuotaRequest{FilePath: api.NewFilePath(p.claim.dir()), Size: &p.size, SoftSize: new(uint64), Files: p.files}
	if _, err := p.server.SetQuota(ctx, quota); err != nil {
		return err
	}
	if p.snapshot == "" {
		return p.mkdir(ctx, p.claim.data(), p.permissions)
	}
	return p.copyFiles(ctx)
}

// abandon removes the unfinished claim if cause is final, because Kubernetes will not delete a
// volume whose creation has failed. It returns the error to report.
func (p *provision) abandon(ctx context.Context, cause error) error {
	if codeOf(cause) == codes.Unavailable {
		return cause
	}
	complete, err := p.exists(ctx, p.claim.data())
	if err == nil && !complete {
		if err = p.remove(ctx, p.claim, true); err == nil {
			return cause
		}
	}
	return status.Errorf(codes.Unavailable, "%v; the claim's directory remains (%v)", cause, err)
}

var restoreBackoff = wait.Backoff{First: 20 * time.Millisecond, Max: time.Second}

// copyFiles starts the restore unless it is running, and waits for it. It continues in the
// cluster if ctx ends first.
func (p *provision) copyFiles(ctx context.Context) error {
	var followed uint64 // the restore that this call has started or seen running
	for backoff := restoreBackoff; ; backoff.Sleep(ctx) {
		v, err := p.snapshots(ctx, p.claim.volume())
		if err != nil {
			return err
		}
		r, found := lastRestore(v, p.claim)
		if found && r.State == api.RestoreRunning {
			followed = r.ID
			continue
		}
		// No restore is running, so the data directory cannot appear after this check.
		if complete, err := p.exists(ctx, p.claim.data()); err != nil || complete {
			return err
		}
		failed := found && r.ID == followed
		if found && !failed && r.Partial != "" { // it may belong to an earlier claim of this name
			if failed, err = p.exists(ctx, p.claim.dir()+"/"+r.Partial); err != nil {
				return err
			}
		}
		if failed {
			return p.restoreError(r)
		}
		if followed, err = p.beginRestore(ctx, v); err != nil {
			return err
		}
	}
}

func (p *provision) restoreError(r api.Restore) error {
	if r.Reason == cluster.EDQUOT.Error() {
		return status.Errorf(codes.OutOfRange, "the files of %s do not fit in the claim's quota, or in that of %s", p.source.dir(), p.root)
	}
	return status.Errorf(codes.FailedPrecondition, "the copy of %s has ended as %s: %s", p.source.dir(), r.State, r.Reason)
}

func (p *provision) beginRestore(ctx context.Context, v api.VolumeSnapshots) (id uint64, _ error) {
	if _, taken := liveSnapshot(v, p.snapshot); p.isClone() && !taken {
		if _, err := p.findClaim(ctx, p.source.id()); err != nil {
			return 0, err
		}
		if _, err := p.createSnapshot(ctx, v, p.snapshot); err != nil {
			return 0, err
		}
	}
	r, err := p.server.BeginRestore(ctx, api.RestoreRequest{
		Snapshot: p.snapshot, Source: api.NewFilePath(p.source.data()), Destination: api.NewFilePath(p.claim.data()),
	})
	if codeOf(err) == codes.AlreadyExists { // a request whose reply was lost has only now taken effect
		return 0, nil
	}
	return r.ID, err
}

// finishCopy gives the copied files, which have their source's class, that of the claim. It also
// deletes the snapshot of a clone.
func (p *provision) finishCopy(ctx context.Context) error {
	var classes [2]api.Class
	for i, dir := range []string{p.claim.dir(), p.claim.data()} {
		class, err := p.server.Class(ctx, dir)
		if err != nil {
			return err
		}
		class.FilePath, class.Tier = api.NewFilePath(p.claim.data()), api.Tier{}
		classes[i] = class
	}
	// Equal classes do not prove that an earlier call got as far as starting the conversion.
	if want := classes[0]; p.hasClass() || !reflect.DeepEqual(want, classes[1]) {
		if want.Convert = true; want.MinCopies == nil {
			want.MinCopies = new(uint8)
		}
		if _, err := p.server.SetClass(ctx, want); err != nil {
			return fmt.Errorf("failed to convert them to the claim's class: %w", err)
		}
	}
	if p.isClone() {
		return p.deleteSnapshot(ctx, p.claim.volume(), p.snapshot)
	}
	return nil
}
