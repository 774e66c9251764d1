package api

import (
	"context"
	"net/netip"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
	"github.com/hawserfs/hawser/conf"
)

// Endpoints has one function for each call. In a Client the functions send requests, and
// in a Server they handle them. Their errors are sentences for the person who asked.
//
// A function takes a context, then either one request that travels as the JSON body, or
// the query parameters. If its last parameter is a function, the response is a stream of
// JSON lines, and that function receives the events. The tag describes the rest:
//
//	route     The method and the path, followed by any of these options:
//	            local     concerns this node or group 0, so it is never relayed
//	            readonly  changes nothing, although it is not a GET, so the audit log omits it
//	            unaudited continues a change that the audit log has, and is not recorded itself
//	            startup   makes the client wait for a server that is still starting
//	role      Which tokens of the remote admin API may make the call; see below. It has no default.
//	query     The names of the parameters, in order. NAME=Field is a field of the last one.
//	defaults  The values of query parameters that a request omits.
//	events    The key under which a stream's events are sent, if they are not sent bare.
//	on        Where the call runs; see Router. Every call that is not local needs this tag.
//
// The tag "role" starts with one of these words. Choose it for the worst that any request can do.
//
//	read-only  Tokens of RoleReadOnly and RoleAdmin. The call changes nothing, returns neither a
//	           secret nor the contents of a file, and scans no tree or volume unless "scan" follows. It may
//	           search a bounded number of entries for the names of files, and count what repair must move.
//	admin      Tokens of RoleAdmin.
//	none       No token. The call creates or returns a credential, which would outlive the token's
//	           revocation, or makes the node a member of another cluster.
//
// These words may follow:
//
//	csi          Tokens of RoleCSI too, within the limits of claimScope's method of the same name.
//	tree         Tokens of RoleTree too, within the limits of treeScope. The tag "on" must list every path.
//	scan         The call can read a whole tree or volume, so the tokens of RoleReadOnly take turns.
//	unconfirmed  A node answers even if it cannot learn whether the token has been revoked.
//
// The tag "on" lists the query parameters or request fields that name a path. The call runs
// in the pool of the first one that is not empty, and its handler gets them without junctions,
// as /VOLUME/REST. These prefixes change that:
//
//	volume:   It names a volume.
//	pool:     It names a pool.
//	parent:   A junction at the last element is not followed.
//	typed:    The handler gets the path unchanged.
//	covered:  If the call fails with ENOENT, it is repeated for the directory that the path's last
//	          junction covers, so that what was set there earlier can be removed.
//
// One of these words says where a call runs that has no path, or whose path is empty or "/":
//
//	any       On one node, whose handler needs no volume or asks the pools itself. This is the default.
//	pools     On a node of every pool, whose handler covers that pool's volumes. Slices are
//	          concatenated, and any other result needs a Merge method. The call fails if a pool
//	          does not answer, unless the word "partial" follows and the caller uses AllowPartial.
//	search    On a node of every pool, until one of them succeeds.
type Endpoints struct {
	// The cluster.
	Status             func(context.Context) (Status, error)                      `route:"GET /v1/status" role:"read-only unconfirmed" on:"pools"`
	Init               func(context.Context, InitRequest) error                   `route:"POST /v1/cluster/init local startup" role:"none"`
	Join               func(context.Context, JoinRequest) error                   `route:"POST /v1/cluster/join local startup" role:"none"`
	ReplaceNode        func(context.Context, ReplaceRequest) (Replacement, error) `route:"POST /v1/cluster/replace local startup" role:"none"`
	Secure             func(context.Context) ([]member.CertStatus, error)         `route:"POST /v1/cluster/secure local" role:"admin"`
	Token              func(context.Context, TokenRequest) (Token, error)         `route:"POST /v1/cluster/token local" role:"none"`
	ConfirmTime        func(context.Context) error                                `route:"POST /v1/cluster/confirm-time local" role:"admin"`
	ReloadConfig       func(context.Context) (conf.Changes, error)                `route:"POST /v1/config/reload local startup" role:"admin"`
	Certificates       func(context.Context) ([]member.CertStatus, error)         `route:"GET /v1/certs local" role:"read-only"`
	RenewCertificates  func(context.Context) ([]member.CertStatus, error)         `route:"POST /v1/certs/renew local" role:"admin"`
	RotateCertificates func(context.Context) ([]member.CertStatus, error)         `route:"POST /v1/certs/rotate local" role:"admin"`
	UpgradeStatus      func(context.Context) (member.UpgradeStatus, error)        `route:"GET /v1/upgrade local" role:"read-only"`
	FinishUpgrade      func(context.Context) (member.UpgradeStatus, error)        `route:"POST /v1/upgrade/finish local" role:"admin"`

	// Tokens of the remote admin API.
	APITokens      func(context.Context) ([]APIToken, error)                `route:"GET /v1/tokens local" role:"admin"`
	CreateAPIToken func(context.Context, APITokenRequest) (APIToken, error) `route:"POST /v1/tokens local" role:"none"`
	RevokeAPIToken func(ctx context.Context, name string) error             `route:"POST /v1/tokens/revoke local" role:"admin" query:"name"`

	// For the CSI driver. Export returns nil if the path is not exported. VolumeAddresses
	// returns the floating addresses that serve the volume of a path.
	Export          func(ctx context.Context, path string) (*Export, error)      `route:"GET /v1/export local" role:"read-only csi" query:"path"`
	VolumeAddresses func(ctx context.Context, path string) ([]netip.Addr, error) `route:"GET /v1/addresses/serving local" role:"read-only csi" query:"path"`

	// The attachments of claims. Attach and Detach return when every node that serves clients has the
	// change. ClaimPaths is sorted.
	Attach     func(context.Context, AttachRequest) error                                         `route:"POST /v1/claims/attach local" role:"admin csi"`
	Detach     func(context.Context, DetachRequest) error                                         `route:"POST /v1/claims/detach local" role:"admin csi"`
	ClaimPaths func(context.Context) ([]string, error)                                            `route:"GET /v1/claims/paths local" role:"read-only csi"`
	Claims     func(ctx context.Context, path string, after uint64, limit int) (ClaimPage, error) `route:"GET /v1/claims" role:"admin csi" query:"path after limit" on:"path"`

	// Nodes and disks. Consequences lists what would stop working, or what a forced removal lost.
	// Finding them can need a scan for the files whose writes would block.
	SafeToStop   func(ctx context.Context, node string) (Consequences, error)   `route:"GET /v1/nodes/safe-to-stop" role:"read-only scan" query:"node" on:"pools"`
	DrainNode    func(context.Context, NodeRequest) error                       `route:"POST /v1/nodes/drain" role:"admin" on:"any"`
	RemoveNode   func(context.Context, NodeRequest) (Consequences, error)       `route:"POST /v1/nodes/remove" role:"admin" on:"any"`
	AddDisk      func(context.Context, FolderRequest) (Disk, error)             `route:"POST /v1/disks/add local" role:"admin"`
	DiskNeeded   func(context.Context, DiskRequest) (Consequences, error)       `route:"POST /v1/disks/needed readonly" role:"read-only scan" on:"pools"`
	DrainDisk    func(context.Context, DiskRequest) error                       `route:"POST /v1/disks/drain" role:"admin" on:"any"`
	RemoveDisk   func(context.Context, DiskRequest) (Consequences, error)       `route:"POST /v1/disks/remove" role:"admin" on:"any"`
	Rebalance    func(context.Context, RebalanceRequest) ([]VolumeMoves, error) `route:"POST /v1/rebalance" role:"admin" on:"any"`
	RepairStatus func(context.Context) ([]VolumeRepair, error)                  `route:"GET /v1/repair" role:"read-only" on:"pools partial"`

	// RackSafeToStop is SafeToStop for all nodes of a rack together.
	RackSafeToStop func(ctx context.Context, rack string) (Consequences, error) `route:"GET /v1/racks/safe-to-stop" role:"read-only scan" query:"rack" on:"pools"`

	// Planned outages. BeginMaintenance returns when the node has handed over its work. PlanRestart checks
	// each node's configuration, and makes its restart due. RestartNode does not ask SafeToStop.
	BeginMaintenance func(context.Context, NodeMaintenanceRequest) (NodeMaintenance, error) `route:"POST /v1/nodes/maintenance" role:"admin" on:"any"`
	EndMaintenance   func(ctx context.Context, node string) error                           `route:"POST /v1/nodes/maintenance/end" role:"admin" query:"node" on:"any"`
	Processes        func(context.Context) ([]Process, error)                               `route:"GET /v1/nodes/processes local" role:"read-only"`
	PlanRestart      func(context.Context) error                                            `route:"POST /v1/cluster/restart local" role:"admin"`
	RestartNode      func(context.Context, RestartRequest) error                            `route:"POST /v1/nodes/restart local" role:"admin"`
	PowerDown        func(context.Context, PowerDownRequest) (PowerDown, error)             `route:"POST /v1/cluster/stop local" role:"admin"`

	// Floating addresses. SpreadAddresses returns when the new nodes serve the moved addresses.
	Addresses       func(context.Context) ([]member.IdentityStatus, error) `route:"GET /v1/addresses local" role:"read-only"`
	AddAddress      func(context.Context, AddressRequest) error            `route:"POST /v1/addresses local" role:"admin"`
	MoveAddress     func(context.Context, AddressRequest) error            `route:"POST /v1/addresses/move local" role:"admin"`
	RemoveAddress   func(context.Context, AddressRequest) error            `route:"POST /v1/addresses/remove local" role:"admin"`
	Drain           func(context.Context, DrainRequest) error              `route:"POST /v1/addresses/drain local" role:"admin"`
	SpreadAddresses func(context.Context, SpreadRequest) (Spread, error)   `route:"POST /v1/addresses/rebalance local" role:"admin"`

	// Pools, which Status lists. ResolvePath follows the junctions in a path.
	ResolvePath func(ctx context.Context, path string) (FilePath, error) `route:"GET /v1/resolve local" role:"read-only" query:"path"`
	SetPool     func(context.Context, PoolRequest) error                 `route:"PUT /v1/pool local" role:"admin"`

	// The recovery of a pool's volumes, which needs only group 0.
	PreviewPoolRecovery func(context.Context, PoolRecoveryRequest) ([]VolumeRecovery, error) `route:"POST /v1/pool/recover/preview local readonly" role:"read-only"`
	RecoverPool         func(context.Context, PoolRecoveryRequest) ([]VolumeRecovery, error) `route:"POST /v1/pool/recover local" role:"admin"`

	// The parts of other calls that need a volume's metadata. Handlers reach other pools with them.
	// NodeNeeded, CheckDrain and RemoteUsers can read every inode, and PreviewRebalance every blob's record.
	NodeNeeded           func(ctx context.Context, node string) (Consequences, error) `route:"GET /v1/nodes/needed" role:"read-only scan" query:"node" on:"pools"`
	CheckDrain           func(context.Context, DrainCheck) (Consequences, error)      `route:"POST /v1/drain/check readonly" role:"admin" on:"pools"`
	PreviewRebalance     func(context.Context) ([]VolumeMoves, error)                 `route:"GET /v1/rebalance" role:"read-only scan" on:"pools"`
	ExportRoot           func(ctx context.Context, path string) (ExportRoot, error)   `route:"GET /v1/exports/root" role:"admin" query:"path" on:"path"`
	IndexParents         func(ctx context.Context, path string) error                 `route:"POST /v1/exports/index" role:"admin" query:"path" on:"path"`
	IndexNames           func(ctx context.Context, path string) error                 `route:"POST /v1/exports/index-names" role:"admin" query:"path" on:"path"`
	RemoteUsers          func(ctx context.Context, name string) ([]string, error)     `route:"GET /v1/remotes/users" role:"read-only scan" query:"name" on:"pools"`
	CheckRemoteObjects   func(context.Context, RemoteRequest) error                   `route:"POST /v1/remotes/objects readonly" role:"admin" on:"pools"`
	CheckCopyDestination func(context.Context, LifecycleRule) error                   `route:"POST /v1/lifecycle/destination readonly" role:"admin" on:"pools"`
	DiscardBackups       func(ctx context.Context, location string) ([]string, error) `route:"POST /v1/backups/discard" role:"admin" query:"location" on:"pools"`
	MaintainBackups      func(context.Context, MaintenanceRequest) (BackupJob, error) `route:"POST /v1/backups/maintain" role:"admin" on:"volume:Volume"`

	// Volumes.
	Volumes        func(context.Context) ([]Volume, error)              `route:"GET /v1/volumes" role:"read-only" on:"pools partial"`
	CreateVolume   func(context.Context, Volume) (Volume, error)        `route:"POST /v1/volumes" role:"admin" on:"pool:Pool any"`
	DeleteVolume   func(context.Context, VolumeRequest) (Volume, error) `route:"POST /v1/volumes/delete" role:"admin" on:"any"`
	UndeleteVolume func(context.Context, VolumeRequest) (Volume, error) `route:"POST /v1/volumes/undelete" role:"admin" on:"any"`

	// Moves of volumes between pools. MoveVolume returns at once, and MoveStatus follows the move.
	PreviewMove func(ctx context.Context, volume, pool string) (VolumeMove, error) `route:"GET /v1/volumes/move/preview" role:"read-only" query:"volume pool" on:"volume:volume"`
	MoveVolume  func(context.Context, MoveRequest) (VolumeMove, error)             `route:"POST /v1/volumes/move" role:"admin" on:"volume:Volume"`
	MoveStatus  func(ctx context.Context, volume string) (VolumeMove, error)       `route:"GET /v1/volumes/move" role:"read-only" query:"volume" on:"volume:volume"`

	// Junctions. Junctions lists those below a path, or all. The changes return when every node
	// that serves clients has them, and AddJunction can be repeated.
	Junctions      func(ctx context.Context, path string) ([]Junction, error) `route:"GET /v1/junctions local" role:"read-only" query:"path"`
	AddJunction    func(context.Context, JunctionRequest) (Junction, error)   `route:"POST /v1/junctions" role:"admin" on:"typed:parent:FilePath"`
	RemoveJunction func(context.Context, JunctionRequest) (Junction, error)   `route:"POST /v1/junctions/remove local" role:"admin"`

	// Trees that span junctions. The commands repeat their calls for each of TreeVolumes, and a
	// backup job calls IncludeInBackup for each volume in a junction.
	TreeVolumes     func(ctx context.Context, path string) ([]TreeVolume, error)                        `route:"GET /v1/junctions/volumes local" role:"read-only tree" query:"path"`
	IncludeInBackup func(context.Context, backup.Inclusion) error                                       `route:"POST /v1/backups/include" role:"admin" on:"volume:Volume"`
	BackupJunctions func(ctx context.Context, location string, number uint64) (backup.Junctions, error) `route:"GET /v1/backups/junctions" role:"read-only" query:"location backup" on:"any"`
	InnerBackups    func(ctx context.Context, location string) ([]string, error)                        `route:"GET /v1/backups/inner" role:"read-only" query:"location" on:"any"`

	// Directories. Directory returns nil if nothing is at the path, and ENOTDIR for another
	// type of file. CreateDirectory leaves an existing directory unchanged.
	Directory       func(ctx context.Context, path string) (*Directory, error) `route:"GET /v1/directory" role:"read-only csi tree" query:"path" on:"path"`
	SetPermissions  func(context.Context, DirectoryRequest) error              `route:"PUT /v1/directory" role:"admin tree" on:"FilePath"`
	CreateDirectory func(context.Context, DirectoryRequest) error              `route:"POST /v1/directory" role:"admin csi tree" on:"parent:FilePath"`

	// Scans of any tree. They stream their results, and end with their requests.
	ScanUsage func(context.Context, UsageRequest, func(UsageEvent)) (UsageRow, error)  `route:"GET /v1/usage/scan" role:"admin tree" query:"path=Path depth=Depth by=By top=Top omit_covered=OmitCovered" events:"usage" on:"path"`
	Find      func(context.Context, FindRequest, func(FindEvent)) (FindSummary, error) `route:"GET /v1/find" role:"admin tree" query:"path=Path name=Names type=Types min_size=MinSize max_size=MaxSize uid=UID gid=GID max_depth=MaxDepth modified_after=ModifiedAfter modified_before=ModifiedBefore accessed_after=AccessedAfter accessed_before=AccessedBefore attrs=Attrs omit_covered=OmitCovered root_name=RootName" events:"found" on:"path"`

	// Removed trees. RemoveTree and FreeRemoval return before any file is freed. An empty path
	// lists the removals of all volumes.
	RemoveTree  func(context.Context, RemoveTreeRequest) (Removal, error) `route:"POST /v1/rm" role:"admin csi tree" on:"parent:FilePath"`
	Removals    func(ctx context.Context, path string) ([]Removal, error) `route:"GET /v1/rm" role:"read-only tree" query:"path" on:"path pools partial"`
	UndoRemoval func(context.Context, RemovalRequest) (Removal, error)    `route:"POST /v1/rm/undo" role:"admin tree" on:"covered:parent:FilePath parent:To"`
	FreeRemoval func(context.Context, RemovalRequest) (Removal, error)    `route:"POST /v1/rm/free" role:"admin tree" on:"parent:FilePath"`

	// MoveTree crosses quota trees, and returns before their usage is counted again.
	MoveTree func(context.Context, MoveTreeRequest) error `route:"POST /v1/mv" role:"admin tree" on:"parent:FilePath parent:To"`

	// Automatic deletions. ChangeDeletions returns the jobs that it has changed, as they were before.
	ClusterPause    func(context.Context) (ClusterPause, error)                                        `route:"GET /v1/deletions/pause local" role:"read-only"`
	SetClusterPause func(context.Context, ClusterPause) error                                          `route:"PUT /v1/deletions/pause local" role:"admin"`
	DeletionStops   func(context.Context) ([]DeletionStop, error)                                      `route:"GET /v1/deletions" role:"read-only" on:"pools partial"`
	ChangeDeletions func(context.Context, DeletionsRequest) ([]DeletionStop, error)                    `route:"POST /v1/deletions" role:"admin" on:"covered:FilePath"`
	DeletionLog     func(context.Context, DeletionQuery, func(DeletionEvent)) (DeletionSummary, error) `route:"POST /v1/deletions/log readonly" role:"admin" events:"deleted" on:"FilePath"`

	// Classes. ClassRoots reads every inode to list the directories whose class differs from
	// their parent's. CheckClass validates a class and ignores its path.
	Class            func(ctx context.Context, path string) (Class, error)        `route:"GET /v1/class" role:"read-only csi tree" query:"path" on:"path"`
	SetClass         func(context.Context, Class) (Class, error)                  `route:"PUT /v1/class" role:"admin csi tree" on:"Path"`
	ClassRoots       func(ctx context.Context, volume string) ([]FilePath, error) `route:"GET /v1/class/roots" role:"read-only scan" query:"volume" on:"volume:volume"`
	CheckClass       func(context.Context, Class) (ClassCheck, error)             `route:"POST /v1/class/check readonly" role:"read-only" on:"any"`
	Conversions      func(context.Context) ([]Conversion, error)                  `route:"GET /v1/conversions" role:"read-only" on:"pools partial"`
	CancelConversion func(context.Context, ConversionRequest) error               `route:"POST /v1/conversions/cancel" role:"admin" on:"covered:Path"`

	// Verification. The streams report each problem, and their progress periodically.
	Check       func(context.Context, CheckRequest, func(CheckEvent)) (CheckSummary, error) `route:"POST /v1/check readonly" role:"admin" on:"pools"`
	Scrub       func(context.Context, ScrubRequest, func(ScrubEvent)) (ScrubSummary, error) `route:"POST /v1/scrub" role:"admin" on:"Path any"`
	ScrubStatus func(context.Context) ([]NodeScrubs, error)                                 `route:"GET /v1/scrub" role:"read-only" on:"any"`
	File        func(ctx context.Context, path string, verify bool) (File, error)           `route:"GET /v1/file" role:"admin" query:"path verify" on:"path"`

	// Exports. ChangeExports returns when no node serves by the previous exports.
	// CheckExport returns one decision for each address of the client.
	Exports       func(context.Context) ([]Export, error)                                  `route:"GET /v1/exports" role:"read-only" on:"any"`
	ChangeExports func(context.Context, ExportRequest) (ExportChange, error)               `route:"POST /v1/exports" role:"admin csi" on:"any"`
	CheckExport   func(ctx context.Context, client, path string) ([]ExportDecision, error) `route:"GET /v1/exports/check" role:"read-only" query:"client path" on:"typed:path"`

	// Locks. The path is a file, a volume, or empty for all volumes.
	Locks      func(ctx context.Context, path string) (LockList, error)     `route:"GET /v1/locks" role:"read-only" query:"path" on:"path pools partial"`
	BreakLocks func(ctx context.Context, client string) (LockHolder, error) `route:"POST /v1/locks/break" role:"admin" query:"client" on:"pools"`
	BreakLock  func(ctx context.Context, id string) (Lock, error)           `route:"POST /v1/locks/break-one" role:"admin" query:"id" on:"search"`
	// CloseFiles takes a file or a directory, and returns the opens that it has released.
	CloseFiles func(ctx context.Context, path string) (LockList, error) `route:"POST /v1/locks/close" role:"admin" query:"path" on:"path"`

	// Quotas. SetQuota does not wait for existing files to be counted. Quota and RemoveQuota
	// fail with ENOENT if there is no such quota. Quotas lists those at and below a path.
	Quota       func(context.Context, QuotaRequest) (Quota, error)        `route:"GET /v1/quota" role:"read-only csi tree" query:"path=FilePath kind=Kind id=ID" on:"path"`
	SetQuota    func(context.Context, QuotaRequest) (Quota, error)        `route:"PUT /v1/quota" role:"admin csi tree" on:"Path"`
	RemoveQuota func(context.Context, QuotaRequest) error                 `route:"POST /v1/quota/remove" role:"admin tree" on:"covered:Path"`
	Quotas      func(ctx context.Context, path string) ([]Quota, error)   `route:"GET /v1/quotas" role:"read-only tree" query:"path" on:"path pools partial"`
	DiskUsage   func(ctx context.Context, path string) (DiskUsage, error) `route:"GET /v1/usage" role:"read-only tree" query:"path" on:"path"`

	// Snapshots. An empty volume means all volumes, and an empty "to" means the live files.
	// BeginRestore and DeleteSnapshot continue in the background. DiffSnapshots is a scan.
	Snapshots         func(ctx context.Context, volume string) ([]VolumeSnapshots, error)        `route:"GET /v1/snapshots" role:"read-only csi" query:"volume" on:"volume:volume pools partial"`
	DiffSnapshots     func(ctx context.Context, path, from, to, at string) (SnapshotDiff, error) `route:"GET /v1/snapshots/diff" role:"admin" query:"path from to at" on:"path"`
	CreateSnapshot    func(context.Context, SnapshotRequest) (Snapshot, error)                   `route:"POST /v1/snapshots" role:"admin csi" on:"volume:Volume"`
	DeleteSnapshot    func(context.Context, SnapshotRequest) (Snapshot, error)                   `route:"POST /v1/snapshots/delete" role:"admin csi" on:"volume:Volume"`
	ScheduleSnapshots func(context.Context, ScheduleRequest) (SnapshotSchedule, error)           `route:"PUT /v1/snapshots/schedule" role:"admin" on:"volume:Volume"`
	BeginRestore      func(context.Context, RestoreRequest) (Restore, error)                     `route:"POST /v1/snapshots/restore" role:"admin csi" on:"Source parent:Destination"`
	CancelRestore     func(context.Context, RestoreRef) (Restore, error)                         `route:"POST /v1/snapshots/restore/cancel" role:"admin csi" on:"volume:Volume"`

	// Rollbacks. RollBack stops if its request is cancelled, and repeating it does the rest.
	PreviewRollback func(context.Context, RollbackRequest) (Rollback, error)                         `route:"POST /v1/snapshots/rollback/preview readonly" role:"admin" on:"FilePath"`
	RollBack        func(context.Context, RollbackRequest, func(RollbackProgress)) (Rollback, error) `route:"POST /v1/snapshots/rollback" role:"admin" events:"progress" on:"FilePath"`

	// Datasets. Seal, Unseal and BeginImport only start the work, and Dataset reports its progress.
	// The previews, like PreviewPromote, scan the directories of lifecycle rules.
	Dataset             func(ctx context.Context, path string) (Dataset, error)     `route:"GET /v1/dataset" role:"read-only" query:"path" on:"path"`
	Datasets            func(ctx context.Context, volume string) ([]Dataset, error) `route:"GET /v1/datasets" role:"read-only" query:"volume" on:"volume:volume"`
	Seal                func(ctx context.Context, path string) (Dataset, error)     `route:"POST /v1/dataset/seal" role:"admin" query:"path" on:"path"`
	Unseal              func(context.Context, UnsealRequest) (Dataset, error)       `route:"POST /v1/dataset/unseal" role:"admin" query:"path=Path confirmed=Confirmed" on:"path"`
	PreviewUnseal       func(ctx context.Context, path string) ([]Exposure, error)  `route:"GET /v1/dataset/unseal/preview" role:"read-only scan" query:"path" on:"path"`
	BeginImport         func(context.Context, ImportRequest) (Dataset, error)       `route:"POST /v1/dataset/import" role:"admin" on:"FilePath"`
	CancelImport        func(context.Context, CancelImportRequest) (Dataset, error) `route:"POST /v1/dataset/cancel" role:"admin" on:"covered:FilePath"`
	PreviewCancelImport func(ctx context.Context, path string) ([]Exposure, error)  `route:"GET /v1/dataset/cancel/preview" role:"read-only scan" query:"path" on:"path"`

	// Migrations. BeginMigration only starts a pass. MigrationReport streams what the latest pass has found.
	BeginMigration  func(context.Context, MigrationRequest) (Migration, error)                     `route:"POST /v1/migrations" role:"admin" on:"FilePath"`
	Migrations      func(context.Context) ([]Migration, error)                                     `route:"GET /v1/migrations" role:"read-only" on:"pools partial"`
	Migration       func(ctx context.Context, path string) (Migration, error)                      `route:"GET /v1/migration" role:"read-only" query:"path" on:"path"`
	MigrationReport func(context.Context, MigrationRef, func(MigrationFinding)) (Migration, error) `route:"POST /v1/migrations/report readonly" role:"admin" events:"finding" on:"FilePath"`
	CancelMigration func(context.Context, MigrationRef) (Migration, error)                         `route:"POST /v1/migrations/cancel" role:"admin" on:"covered:FilePath"`
	ForgetMigration func(context.Context, MigrationRef) (Migration, error)                         `route:"POST /v1/migrations/forget" role:"admin" on:"covered:FilePath"`
	// The audit log has the start of the pass. Its list would displace the other entries.
	AddToMigrationList func(context.Context, MigrationListPart) (Migration, error) `route:"POST /v1/migrations/list unaudited" role:"admin" on:"FilePath"`
	// PreviewMigration streams what the pass of a request would do, and changes nothing.
	PreviewMigration func(context.Context, MigrationRequest, func(MigrationFinding)) (MigrationPreview, error) `route:"POST /v1/migrations/preview readonly" role:"admin" events:"finding" on:"FilePath"`

	// Caches. Warm returns each node's result, and never reports progress concurrently.
	Caches func(context.Context) ([]NodeCache, error)                                 `route:"GET /v1/cache" role:"read-only" on:"any"`
	Warm   func(context.Context, WarmRequest, func(WarmResult)) ([]WarmResult, error) `route:"POST /v1/cache/warm" role:"admin" events:"progress" on:"Path any"`

	// CancelWarmUps returns the users' warm-ups that it has ended.
	CancelWarmUps func(context.Context, CancelWarmRequest) (monitor.Jobs, error) `route:"POST /v1/cache/warm/cancel" role:"admin" on:"FilePath any"`

	// Remotes.
	Remotes      func(context.Context) ([]Remote, error)                        `route:"GET /v1/remotes" role:"read-only" on:"any"`
	AddRemote    func(context.Context, RemoteRequest) (Remote, error)           `route:"POST /v1/remotes" role:"admin" on:"any"`
	SetRemote    func(context.Context, RemoteRequest) (Remote, error)           `route:"POST /v1/remotes/set" role:"admin" on:"any"`
	RemoveRemote func(context.Context, RemoteRequest) (Remote, error)           `route:"POST /v1/remotes/remove" role:"admin" on:"any"`
	CheckRemote  func(context.Context, RemoteCheckRequest) (RemoteCheck, error) `route:"POST /v1/remotes/check local" role:"admin"`

	// Encryption keys. FenceKey, a step of RemoveKey, stops the uploads with a key that are in
	// flight, and then describes the backup jobs and the cold data that need the key.
	Keys      func(context.Context) ([]Key, error)                     `route:"GET /v1/keys" role:"read-only" on:"any"`
	AddKey    func(context.Context, KeyRequest) (Key, error)           `route:"POST /v1/keys" role:"admin" on:"any"`
	RemoveKey func(context.Context, KeyRequest) (Key, error)           `route:"POST /v1/keys/remove" role:"admin" on:"any"`
	FenceKey  func(ctx context.Context, name string) ([]string, error) `route:"POST /v1/keys/fence" role:"admin" query:"name" on:"pools"`

	// Lifecycle rules. An empty path lists the rules of all directories.
	LifecycleRules       func(ctx context.Context, path string) ([]LifecycleStatus, error) `route:"GET /v1/lifecycle" role:"read-only" query:"path" on:"path pools partial"`
	SetLifecycleRule     func(context.Context, LifecycleRule) (LifecycleRule, error)       `route:"POST /v1/lifecycle" role:"admin" on:"Path"`
	RemoveLifecycleRule  func(context.Context, LifecycleRule) (LifecycleRule, error)       `route:"POST /v1/lifecycle/remove" role:"admin" on:"covered:Path"`
	PreviewLifecycleRule func(context.Context, LifecycleRule) (LifecyclePreview, error)    `route:"POST /v1/lifecycle/preview readonly" role:"admin" on:"Path"`

	// Purge rules. DueFiles scans the rule's directories.
	DueFiles func(context.Context, DueRequest, func(DueEvent)) (DueSummary, error) `route:"POST /v1/lifecycle/due readonly" role:"admin" events:"due" on:"Path"`

	// Backups. A location is s3://BUCKET/PREFIX, REMOTE:PREFIX or an absolute directory, and
	// BackupLocation returns the name that its jobs have. ExpiredBackups returns the numbers
	// that PruneBackups would delete. A call that returns a job only starts it.
	BackupJobs     func(ctx context.Context, volume string) ([]BackupJob, error)                       `route:"GET /v1/backups/jobs" role:"read-only" query:"volume" on:"volume:volume pools partial"`
	BackupLocation func(ctx context.Context, location string) (string, error)                          `route:"GET /v1/backups/location" role:"read-only" query:"location" on:"any"`
	ListBackups    func(ctx context.Context, location string, limit int) (BackupList, error)           `route:"GET /v1/backups" role:"read-only" query:"location limit" on:"any"`
	ExpiredBackups func(ctx context.Context, location string, keep backup.Retention) ([]uint64, error) `route:"GET /v1/backups/expired" role:"read-only" query:"location keep=Keep keep_within_ns=Within keep_periods=Periods" on:"any"`
	CheckBackup    func(ctx context.Context, volume, location string) error                            `route:"GET /v1/backups/check" role:"read-only" query:"volume location" on:"volume:volume"`
	CreateBackup   func(context.Context, CreateBackupRequest) (BackupJob, error)                       `route:"POST /v1/backups" role:"admin" on:"Directory volume:Volume"`
	RestoreBackup  func(context.Context, BackupRequest) (BackupJob, error)                             `route:"POST /v1/backups/restore" role:"admin" on:"parent:Target volume:Volume"`
	VerifyBackups  func(context.Context, BackupRequest) (BackupJob, error)                             `route:"POST /v1/backups/verify" role:"admin" on:"any"`
	PruneBackups   func(context.Context, BackupRequest) (BackupJob, error)                             `route:"POST /v1/backups/prune" role:"admin" on:"any"`
	PromoteVolume  func(context.Context, PromoteRequest) (BackupJob, error)                            `route:"POST /v1/backups/promote" role:"admin" on:"volume:Volume"`
	PreviewPromote func(ctx context.Context, volume string) ([]Exposure, error)                        `route:"GET /v1/backups/promote/preview" role:"read-only scan" query:"volume" on:"volume:volume"`
	CancelBackup   func(context.Context, CancelBackupRequest) ([]BackupJob, error)                     `route:"POST /v1/backups/cancel" role:"admin" on:"pools"`

	// ExcludeVolume also stops the volume's job there. A volume that is let in again joins the next backup.
	ExcludeVolume func(context.Context, ExclusionRequest) error `route:"PUT /v1/backups/exclusion" role:"admin" on:"volume:Volume"`

	// Backups of the whole cluster. No token may create one, because it stores the cluster's secrets under a
	// key of the caller's choice. The caller of BeginClusterRestore restores the volumes and applies the dump.
	CreateClusterBackup   func(context.Context, CreateBackupRequest) (BackupJob, error) `route:"POST /v1/backups/cluster local" role:"none"`
	BeginClusterRestore   func(context.Context, BackupRequest) (ClusterRestore, error)  `route:"POST /v1/backups/cluster/restore local" role:"admin"`
	AdvanceClusterRestore func(context.Context, backup.ClusterRestore) error            `route:"POST /v1/backups/cluster/progress local" role:"admin"`

	// RestoredAccess says how clients reached the files of a volume that the cluster's restore has brought back.
	RestoredAccess func(ctx context.Context, volume string) (backup.Access, error) `route:"GET /v1/backups/cluster/access" role:"admin" query:"volume" on:"volume:volume"`

	// Monitoring. History covers at most an hour.
	Top     func(context.Context, monitor.TopQuery) (monitor.Top, error)        `route:"GET /v1/top" role:"read-only" query:"sort=Sort limit=Limit" defaults:"sort=load&limit=10" on:"any"`
	Clients func(context.Context) (monitor.Clients, error)                      `route:"GET /v1/clients local" role:"read-only"`
	History func(ctx context.Context, since time.Time) (monitor.History, error) `route:"GET /v1/history local" role:"read-only" query:"since"`
	Events  func(context.Context, eventlog.Query) (monitor.Events, error)       `route:"GET /v1/events local" role:"read-only" query:"since=Since kind=Kinds after=After limit=Limit" defaults:"limit=100"`
	Jobs    func(context.Context) (monitor.Jobs, error)                         `route:"GET /v1/jobs local" role:"read-only"`
	Hosts   func(context.Context) ([]monitor.Host, error)                       `route:"GET /v1/hosts local" role:"read-only"`

	// SupportFile returns a file of a node for `hawser support-bundle`.
	SupportFile func(ctx context.Context, node, name string) (monitor.SupportFile, error) `route:"GET /v1/support local" role:"admin" query:"node name"`

	// FileAudit searches the access logs of all nodes.
	FileAudit func(context.Context, FileAuditRequest) (monitor.FileAudit, error) `route:"GET /v1/audit/files local" role:"admin" query:"path=Path uid=UID since=Since until=Until limit=Limit" defaults:"limit=1000"`

	// MeasureDisk and MeasureLink load one part for a few seconds.
	MeasureDisk func(context.Context, monitor.DiskTest) (monitor.MeasuredDisk, error) `route:"POST /v1/disks/measure local readonly" role:"admin"`
	MeasureLink func(context.Context, monitor.LinkTest) (speedtest.LinkSpeed, error)  `route:"POST /v1/links/measure local readonly" role:"admin"`

	// ProbeNode runs the disk and network checks of `hawser doctor` in the server of a node.
	ProbeNode func(ctx context.Context, node string) ([]monitor.Finding, error) `route:"POST /v1/nodes/probe local readonly" role:"admin" query:"node"`
}
