package backend

import (
	"context"
	"fmt"
	"log/slog"
	"path"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/check"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/datapath"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/failover"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/hook"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/fault"
)

// Config holds the components of the node that a Backend administers.
type Config struct {
	Conf    conf.Config // the configuration at startup
	Version string
	Member  *member.Node
	Monitor *monitor.Monitor
	Disks   *disk.Service
	Data    *datapath.Path
	Jobs    *jobs.Jobs
	Remotes *remotes.Pool
	Caches  *warm.Service
	Exports *exports.Service
	Faults  *fault.Table
	Hook    *hook.Runner
	// FrontEnd returns the running front-end, or nil if there is none.
	FrontEnd func() *failover.FrontEnd
	// Reload reads the configuration file again.
	Reload func() (conf.Config, error)
	Logger *slog.Logger
}

// A Backend handles the calls of api.Endpoints, each in the method of the same name.
type Backend struct{ cfg Config }

// New returns the backend of a node.
func New(c Config) *Backend { return &Backend{c} }

// Endpoints returns the handlers of all calls.
func (b *Backend) Endpoints() (*api.Endpoints, error) {
	e := &api.Endpoints{Status: func(context.Context) (api.Status, error) { return b.Status(), nil }}
	e.ServeMonitor(b.cfg.Monitor)
	if unset := e.Bind(b); len(unset) > 0 {
		return nil, fmt.Errorf("the backend lacks the methods %v", unset)
	}
	return e, nil
}

// Check checks the running cluster, and passes its progress and findings to report.
func (b *Backend) Check(ctx context.Context, req api.CheckRequest, report func(api.CheckEvent)) (api.CheckSummary, error) {
	return check.Live(ctx, b.cfg.Member, b.cfg.Data, b.cfg.Remotes.OpenForJob, req, report)
}

// Init creates a cluster on this node, and waits until its first volume is writable.
func (b *Backend) Init(ctx context.Context, req api.InitRequest) error {
	class, err := parseClass(req.Class, cluster.Class{Copies: 3})
	if err != nil {
		return err
	}
	if class.Disk != cluster.AnyDisk {
		return cluster.EINVAL.Errorf("cannot use disk=%v before any store exists: create the cluster, then run `hawser class set`", class.Disk)
	}
	if class.ReadAhead != cluster.AdaptiveReadAhead {
		return cluster.EINVAL.Errorf("cannot use readahead=%v yet: create the cluster, then run `hawser class set`", class.ReadAhead)
	}
	if req.Class.Tier != (api.Tier{}) {
		return cluster.EINVAL.Errorf("cannot use a remote yet: create the cluster, then run `hawser remote add` and `hawser class set`")
	}
	create := b.cfg.Member.Init
	if req.Secure {
		create = b.cfg.Member.Security().Init
	}
	if err := create(ctx, req.Name, class); err != nil {
		return err
	}
	return b.cfg.Data.WaitWritable(ctx)
}

// Join adds this node to an existing cluster. A secure cluster needs req.Token.
func (b *Backend) Join(ctx context.Context, req api.JoinRequest) error {
	if req.Token != "" {
		return b.cfg.Member.Security().Join(ctx, req.Address, req.Token)
	}
	return b.cfg.Member.Join(ctx, req.Address)
}

// Volumes lists the volumes that are open on this node, including deleted ones that are not yet
// purged.
func (b *Backend) Volumes(context.Context) ([]api.Volume, error) {
	if !b.cfg.Member.Member() {
		return nil, member.ErrNotMember
	}
	list := []api.Volume{}
	for _, v := range b.cfg.Member.Volumes() {
		list = append(list, describe(v))
	}
	return list, nil
}

// CreateVolume creates a volume and waits until it is writable.
func (b *Backend) CreateVolume(ctx context.Context, req api.Volume) (api.Volume, error) {
	class := api.Class{Consistency: req.Consistency, Copies: req.Copies, MinCopies: api.ExplicitMinCopies(req.MinCopies)}
	c, err := parseClass(class, cluster.Class{Copies: 3})
	if err != nil {
		return api.Volume{}, err
	}
	if err := b.checkPlacement(c); err != nil {
		return api.Volume{}, err
	}
	if err := b.waitForStripeSupport(ctx, c); err != nil {
		return api.Volume{}, err
	}
	info, err := b.cfg.Member.CreateVolume(ctx, req.Name, c)
	if err != nil {
		return api.Volume{}, err
	}
	v, err := b.cfg.Member.Volume(info.ID)
	if err == nil {
		err = b.cfg.Data.WaitWritable(ctx)
	}
	if err == nil {
		err = waitForSets(ctx, v, c)
	}
	if err != nil {
		return api.Volume{}, err
	}
	return describe(v), nil
}

func describe(v *member.Volume) api.Volume {
	record, u, class := v.Record(), v.View().Usage(), v.Class()
	out := describeRecord(&record)
	out.Consistency, out.Copies, out.MinCopies = class.Consistency.String(), class.Copies, class.MinCopies // the root's current class, not the initial one
	out.Files, out.Bytes = u.Inodes, u.Bytes
	return out
}

// Lookup resolves a path as clients see it, starting with the volume's name.
func (b *Backend) Lookup(ctx context.Context, name string) (*member.Volume, cluster.Attr, error) {
	parts := strings.Split(strings.Trim(path.Clean("/"+name), "/"), "/")
	r, err := b.cfg.Member.RegistryAt(ctx)
	if err != nil {
		return nil, cluster.Attr{}, err
	}
	info, ok := r.VolumeByName(parts[0])
	if !ok {
		return nil, cluster.Attr{}, cluster.ENOENT.Errorf("%s: there is no volume %q: a path starts with a volume name, such as /main/data", name, parts[0])
	}
	v, err := b.cfg.Member.Volume(info.ID)
	if err != nil {
		return nil, cluster.Attr{}, err
	}
	if err := v.Sync(ctx); err != nil {
		return nil, cluster.Attr{}, err
	}
	ino := cluster.RootIno
	for i, part := range parts[1:] {
		e, ok := v.View().Lookup(ino, part)
		if !ok {
			return nil, cluster.Attr{}, cluster.ENOENT.Errorf("%s: there is no /%s", name, strings.Join(parts[:i+2], "/"))
		}
		ino = e.Ino
	}
	a, ok := v.View().Inode(ino)
	if !ok {
		return nil, a, cluster.ENOENT.Errorf("%s was removed during the lookup", name)
	}
	return v, a, nil
}

// parseClass parses a class, and takes the settings that it omits from def.
func parseClass(c api.Class, def cluster.Class) (cluster.Class, error) {
	out := def
	switch c.Consistency {
	case "":
	case "strict":
		out.Consistency = cluster.Strict
	case "relaxed":
		out.Consistency = cluster.Relaxed
	default:
		return out, cluster.EINVAL.Errorf("unknown consistency %q: use strict or relaxed", c.Consistency)
	}
	if c.Copies > 3 {
		return out, cluster.EINVAL.Errorf("copies is %d: it must be 1, 2 or 3", c.Copies)
	}
	if c.Copies > 0 {
		out.Copies = c.Copies
	}
	if c.MinCopies != nil {
		out.MinCopies = *c.MinCopies
	}
	if out.MinCopies > out.Copies {
		return out, cluster.EINVAL.Errorf("min_copies=%d is more than copies=%d: lower min_copies or raise copies", out.MinCopies, out.Copies)
	}
	if c.Code != "" {
		code, err := cluster.ParseCode(c.Code)
		if err != nil {
			return out, err
		}
		out.Code = code
	}
	if c.Disk != "" {
		class, err := cluster.ParseDiskClass(c.Disk)
		if err != nil {
			return out, err
		}
		out.Disk = class
	}
	if c.Unit != "" {
		unit, err := cluster.ParseStripeUnit(c.Unit)
		if err != nil {
			return out, err
		}
		out.Unit = unit
	}
	if c.ReadAhead != "" {
		ahead, err := cluster.ParseReadAhead(c.ReadAhead)
		if err != nil {
			return out, err
		}
		out.ReadAhead = ahead
	}
	return out, nil
}
