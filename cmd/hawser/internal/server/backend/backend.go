package backend

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/maintenance"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/internal/problem"
)

// Config holds the components of the node that a Backend administers.
type Config struct {
	Conf    conf.Config // the configuration at startup
	Version string
	Member  *member.Node
	Peer    *peer.Endpoint
	Monitor *monitor.Monitor
	Disks   *disk.Service
	Data    *datapath.Path
	Jobs    *jobs.Jobs
	Remotes *remotes.Pool
	Caches  *warm.Service
	Exports *exports.Service
	Faults  *problem.Faults
	Hook    *hook.Runner
	Process *maintenance.Process
	// FrontEnd returns the running front-end, or nil if there is none.
	FrontEnd func() *failover.FrontEnd
	// Diagnose adds what `hawser doctor` calls an error to a status.
	Diagnose func(*api.Status, []api.Export)
	// Reread reads the configuration file again, and Reload also applies it.
	Reread func() (conf.Config, error)
	Reload func() (conf.Changes, error)
	// LostAfter returns the current value of repair.after.
	LostAfter func() time.Duration
	Logger    *slog.Logger
	LogOutput *logging.Log // may be nil
	AccessLog *accesslog.Log
	Lookups   *lastgood.Store
}

// A Backend executes the admin calls of a node.
type Backend struct {
	// Endpoints has the routed calls, which work whichever pools they concern.
	api.Endpoints

	handlers  *api.Endpoints // they cover only the volumes of this node's pool
	topology  topology
	status    *statusService
	addresses *addressService
	tokens    *tokenService
	backups   *backupService
	caches    *cacheService
	repairs   *repairService
}

// New builds the services, and binds each call to the service that has a method of its name.
func New(c Config) (*Backend, error) {
	m, servesNFS := c.Member, slices.Contains(c.Conf.Node.Roles, "nfs")
	b := &Backend{
		tokens:   &tokenService{member: m},
		topology: topology{m, c.Peer},
		caches:   &cacheService{member: m, caches: c.Caches, monitor: c.Monitor},
		status: &statusService{
			version: c.Version, servesNFS: servesNFS, member: m, faults: c.Faults, jobs: c.Jobs, logOutput: c.LogOutput,
			remotes: c.Remotes, disks: c.Disks, space: &c.Data.Space, hook: c.Hook, frontEnd: c.FrontEnd, diagnose: c.Diagnose,
			accessLog: c.AccessLog, lookups: c.Lookups,
		},
		addresses: &addressService{member: m, conf: c.Conf.Addresses, servesNFS: servesNFS, frontEnd: c.FrontEnd, faults: c.Faults, log: c.Logger},
	}
	routed, handlers := &b.Endpoints, &api.Endpoints{}
	placement := &placementCheck{member: m, repairs: c.Jobs.Repairs}
	volumes := &volumeService{member: m, routed: routed, data: c.Data, placement: placement, keep: c.Conf.Volumes.Keep}
	removals := &removalService{member: m, routed: routed, repairs: c.Jobs.Repairs, disks: c.Disks, lostAfter: c.LostAfter}
	buckets := &remoteService{member: m, routed: routed, remotes: c.Remotes, purge: c.Jobs.PurgeRemote}
	backups := &backupService{member: m, routed: routed, remotes: c.Remotes, directories: c.Conf.Backup.Directories}
	b.backups = backups
	b.repairs = &repairService{member: m, routed: routed, repairs: c.Jobs.Repairs}
	classes := &classService{member: m, placement: placement, namedRemote: buckets.namedRemote}

	handlers.ServeMonitor(c.Monitor)
	unset := handlers.Bind(
		b.status, b.addresses, volumes, removals, buckets,
		&clusterService{member: m, data: c.Data, disks: c.Disks},
		&configService{reload: c.Reload},
		&diskService{member: m, routed: routed, lostAfter: c.LostAfter, reread: c.Reread, disks: c.Disks, removeDisk: removals.RemoveDisk},
		&maintenanceService{member: m, routed: routed, process: c.Process, log: c.Logger},
		&poolService{member: m},
		&moveService{member: m, servesV3: slices.Contains(c.Conf.NFS.Versions, "3")},
		b.repairs,
		&scrubService{member: m, scrubs: c.Jobs.Scrubs},
		&inspectionService{member: m, data: c.Data, remotes: c.Remotes},
		&exportService{member: m, routed: routed, exports: c.Exports},
		&lockService{member: m, frontEnd: c.FrontEnd, log: c.Logger},
		b.caches,
		b.tokens, &claimService{member: m},
		&directoryService{member: m},
		&scanService{member: m},
		&trashService{member: m, keep: c.Conf.Volumes.KeepRemoved},
		&deletionService{member: m},
		&fileAuditService{member: m, monitor: c.Monitor},
		classes,
		&junctionService{member: m, routed: routed, monitor: c.Monitor, describeClass: classes.describeClass},
		&quotaService{member: m},
		&snapshotService{member: m},
		&rollbackService{member: m, newWorker: c.Jobs.RollbackWorker},
		&datasetService{member: m, remotes: c.Remotes, keep: c.Conf.Volumes.KeepRemoved},
		&keyService{member: m, routed: routed, remotes: c.Remotes, stores: backups.stores},
		&migrationService{member: m, migrations: c.Jobs.Migrations, keep: c.Conf.Volumes.KeepRemoved},
		&lifecycleService{member: m, routed: routed, remotes: c.Remotes, placement: placement, preview: c.Jobs.PreviewLifecycle, due: c.Jobs.DueFiles},
		backups,
	)
	if len(unset) > 0 {
		return nil, fmt.Errorf("the backend lacks the methods %v", unset)
	}
	handlers = requireWholePool(m, handlers)
	b.handlers, b.Endpoints = guard(m, handlers), *guard(m, api.NewRouter(b.topology, handlers).Endpoints())
	return b, nil
}

// ServePeers executes the calls that other nodes relay, until the server is closed.
func (b *Backend) ServePeers(log *slog.Logger, options ...api.Option) *api.Server {
	return api.ServePeers(b.topology.peer, b.topology, b.handlers, log, options...)
}

// RaiseSnapshotSchedule is an inner.RaiseFunc for a volume of any pool.
func (b *Backend) RaiseSnapshotSchedule(ctx context.Context, name string, s volume.SnapshotSchedule) error {
	_, err := b.ScheduleSnapshots(ctx, api.ScheduleRequest{
		VolumePath: api.NewVolumePath(name), Change: s.Since(volume.SnapshotSchedule{}), Junctions: new(true), AtLeast: true,
	})
	return err
}

// LocalStatus returns the status without the volumes of other pools. It needs no other node.
func (b *Backend) LocalStatus() api.Status { return b.status.current() }

// AddConfiguredAddresses adds addresses.floating to the cluster, retrying until ctx ends.
func (b *Backend) AddConfiguredAddresses(ctx context.Context) { b.addresses.addAllConfigured(ctx) }
