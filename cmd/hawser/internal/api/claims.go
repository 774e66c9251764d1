package api

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
)

// ClaimData is the subdirectory of a claim that holds its files. A claim is a directory
// directly in one of a CSI token's paths.
const ClaimData = "data"

// ClaimSnapshotPrefix starts the names of the snapshots that belong to the claims in root. A
// snapshot covers a whole volume, so only its name says whose it is.
func ClaimSnapshotPrefix(root string) string {
	sum := sha256.Sum256([]byte(root))
	return fmt.Sprintf("csi-%x-", sum[:8])
}

// IsClaimExport reports whether name is the exported directory of a claim in one of roots.
func IsClaimExport(roots []string, name string) bool {
	return path.Base(name) == ClaimData && depthIn(roots, name, inClaim)
}

// VolumeOf returns the first component of an absolute path.
func VolumeOf(name string) string {
	volume, _, _ := strings.Cut(strings.TrimPrefix(name, "/"), "/")
	return volume
}

// The depths of a path below a token's path.
const (
	atRoot = iota
	atClaim
	inClaim
)

// depthIn reports whether name is a clean path at one of the given depths below one of roots.
func depthIn(roots []string, name string, depths ...int) bool {
	if name != path.Clean(name) {
		return false
	}
	for depth := range inClaim + 1 {
		if slices.Contains(roots, name) && slices.Contains(depths, depth) {
			return true
		}
		if CheckDirectoryName(path.Base(name)) != nil {
			return false
		}
		name = path.Dir(name)
	}
	return false
}

// claimExportOptions are the export options that a CSI token may set.
var claimExportOptions = []string{
	"ro", "rw", "root_squash", "no_root_squash", "all_squash", "anonuid", "anongid", "sec", "xprtsec", "pnfs", "max_bandwidth", "max_ops",
	"rdma", "no_rdma", "audit", "self_service", "no_self_service", "max_user_bandwidth", "max_user_ops", "limit_users",
	"total_bandwidth", "total_ops", "total_user_bandwidth", "total_user_ops", "silly_rename",
}

// CheckClaimRule returns an error unless a CSI token may use an export rule.
func CheckClaimRule(rule string) error {
	// The server splits a text at spaces, so first make sure that this is a single rule.
	parsed, err := exports.ParseRule(rule)
	if err != nil {
		return err
	}
	if parsed.DeclinesAudit() {
		return errors.New("a claim cannot have audit=none, which would exempt it from the access log of the exports around it")
	}
	client, options, _ := strings.Cut(strings.TrimSuffix(rule, ")"), "(")
	if _, err := netip.ParseAddr(client); err != nil {
		return fmt.Errorf("%q is not a single address", client)
	}
	for option := range strings.FieldsFuncSeq(options, func(r rune) bool { return r == ',' }) {
		if name, _, _ := strings.Cut(option, "="); !slices.Contains(claimExportOptions, name) {
			return fmt.Errorf("the option %q is not one of %s", name, strings.Join(claimExportOptions, ", "))
		}
	}
	return nil
}

// A claimScope handles the calls of a CSI token. Each exported method checks a request against
// the token's paths, forwards it, and removes what concerns others from the reply.
//
// # Invariants
//
// A forwarded path is clean, at most two levels below one of the token's paths, and has no
// component .snapshot or junction. The server follows no symbolic link, so the path's text decides
// which directory it names. The token's paths themselves can be created and read but not
// changed, so an administrator's quota on them limits the token.
type claimScope struct{ pathScope }

// handler returns the method for a route, or the zero Value if the role may not use it.
func (s *claimScope) handler(r *Route) reflect.Value { return reflect.ValueOf(s).MethodByName(r.Name) }

func (s *claimScope) checkPath(name string, depths ...int) error {
	if !depthIn(s.roots, name, depths...) {
		return s.refuse("may not make this call for %.200q: it is limited to the claims in %s", name, strings.Join(s.roots, ", "))
	}
	return s.checkJunctions(name)
}

// confine refuses a call if a path that the endpoint table knows of is neither in one of the
// token's paths nor the volume of one. It covers fields that the methods below do not know.
func (s *claimScope) confine(ctx context.Context, c *Call, next func(context.Context) error) error {
	for _, name := range c.Paths() {
		isVolume := slices.ContainsFunc(s.roots, func(root string) bool { return name == "/"+VolumeOf(root) })
		if name == "/" || isVolume {
			continue
		}
		if err := s.checkPath(name, atRoot, atClaim, inClaim); err != nil {
			return err
		}
	}
	return next(ctx)
}

func (s *claimScope) ownsSnapshot(volume, name string) bool {
	return slices.ContainsFunc(s.roots, func(root string) bool {
		return VolumeOf(root) == volume && strings.HasPrefix(name, ClaimSnapshotPrefix(root))
	})
}

func (s *claimScope) checkSnapshot(volume, name string) error {
	if !s.ownsSnapshot(volume, name) {
		return s.refuse("may use only the snapshots of its claims, and not %.200q of volume %.200q", name, volume)
	}
	return nil
}

// VolumeAddresses is allowed for every volume, because a static volume can be in any of them.
func (s *claimScope) VolumeAddresses(ctx context.Context, name string) ([]netip.Addr, error) {
	return s.server.VolumeAddresses(ctx, name)
}

func (s *claimScope) Directory(ctx context.Context, name string) (*Directory, error) {
	if err := s.checkPath(name, atRoot, atClaim, inClaim); err != nil {
		return nil, err
	}
	return s.server.Directory(ctx, name)
}

func (s *claimScope) CreateDirectory(ctx context.Context, req DirectoryRequest) error {
	if err := s.checkPath(req.Exact(), atRoot, atClaim, inClaim); err != nil {
		return err
	}
	return s.server.CreateDirectory(ctx, req)
}

func (s *claimScope) RemoveTree(ctx context.Context, req RemoveTreeRequest) (Removal, error) {
	if err := s.checkPath(req.Exact(), atClaim); err != nil {
		return Removal{}, err
	}
	if req.Keep != nil {
		return Removal{}, s.refuse("may not choose how long a removed claim is kept")
	}
	if req.Now { // only for a claim whose provisioning has failed
		if d, err := s.server.Directory(ctx, req.Exact()+"/"+ClaimData); err != nil {
			return Removal{}, err
		} else if d != nil {
			return Removal{}, s.refuse("may not free a claim that has files before volumes.keep_removed has passed")
		}
	}
	return s.server.RemoveTree(ctx, req)
}

func (s *claimScope) Class(ctx context.Context, name string) (Class, error) {
	if err := s.checkPath(name, atClaim, inClaim); err != nil {
		return Class{}, err
	}
	return s.server.Class(ctx, name)
}

func (s *claimScope) SetClass(ctx context.Context, c Class) (Class, error) {
	if err := s.checkPath(c.Exact(), atClaim, inClaim); err != nil {
		return Class{}, err
	}
	return s.setClass(ctx, c)
}

func (s *claimScope) checkQuota(req QuotaRequest) error {
	if req.Kind != "" && req.Kind != QuotaTree {
		return s.refuse("may use only tree quotas")
	}
	return s.checkPath(req.Exact(), atClaim)
}

func (s *claimScope) Quota(ctx context.Context, req QuotaRequest) (Quota, error) {
	if err := s.checkQuota(req); err != nil {
		return Quota{}, err
	}
	return s.server.Quota(ctx, req)
}

func (s *claimScope) SetQuota(ctx context.Context, req QuotaRequest) (Quota, error) {
	if err := s.checkQuota(req); err != nil {
		return Quota{}, err
	}
	return s.server.SetQuota(ctx, req)
}

func (s *claimScope) Export(ctx context.Context, name string) (*Export, error) {
	if err := s.checkPath(name, inClaim); err != nil {
		return nil, err
	}
	return s.server.Export(ctx, name)
}

func (s *claimScope) checkExport(e Export) error {
	if err := s.checkPath(e.Exact(), inClaim); err != nil {
		return err
	}
	if path.Base(e.Exact()) != ClaimData {
		return s.refuse("may export only the directory %s of a claim", ClaimData)
	}
	for _, rule := range e.Clients {
		if err := CheckClaimRule(rule); err != nil {
			return s.refuse("may not use this export rule: %v", err)
		}
	}
	return nil
}

// ChangeExports only removes: a token admits nodes with Attach, and so cannot fill the export table.
// It returns no details, because they can name other exports.
func (s *claimScope) ChangeExports(ctx context.Context, req ExportRequest) (ExportChange, error) {
	if req.Action != ExportRemove || len(req.Exports) != 1 || len(req.Inherit) > 0 {
		return ExportChange{}, s.refuse("may only remove the clients of one export")
	}
	if err := s.checkExport(req.Exports[0]); err != nil {
		return ExportChange{}, err
	}
	_, err := s.server.ChangeExports(ctx, req)
	return ExportChange{}, err
}

// Snapshots lists only the token's snapshots and restores, without the volume's usage.
func (s *claimScope) Snapshots(ctx context.Context, volume string) ([]VolumeSnapshots, error) {
	if !slices.ContainsFunc(s.roots, func(root string) bool { return VolumeOf(root) == volume }) {
		return nil, s.refuse("has no path in volume %.200q", volume)
	}
	all, err := s.server.Snapshots(ctx, volume)
	own := VolumeSnapshots{Volume: volume}
	for _, v := range all {
		for _, x := range v.Snapshots {
			if s.ownsSnapshot(volume, x.Name) {
				own.Snapshots = append(own.Snapshots, withoutUsage(x))
			}
		}
		for _, r := range v.Restores {
			if IsClaimExport(s.roots, r.Exact()) {
				own.Restores = append(own.Restores, r)
			}
		}
	}
	return []VolumeSnapshots{own}, err
}

func withoutUsage(s Snapshot) Snapshot {
	s.Bytes, s.Files, s.Swept = 0, 0, 0
	return s
}

func (s *claimScope) CreateSnapshot(ctx context.Context, req SnapshotRequest) (Snapshot, error) {
	if err := s.checkSnapshot(req.Exact(), req.Name); err != nil {
		return Snapshot{}, err
	}
	snapshot, err := s.server.CreateSnapshot(ctx, req)
	return withoutUsage(snapshot), err
}

func (s *claimScope) DeleteSnapshot(ctx context.Context, req SnapshotRequest) (Snapshot, error) {
	if err := s.checkSnapshot(req.Exact(), req.Name); err != nil {
		return Snapshot{}, err
	}
	snapshot, err := s.server.DeleteSnapshot(ctx, req)
	return withoutUsage(snapshot), err
}

func (s *claimScope) BeginRestore(ctx context.Context, req RestoreRequest) (Restore, error) {
	for _, name := range []string{req.Source.Exact(), req.Destination.Exact()} {
		if err := s.checkPath(name, inClaim); err != nil {
			return Restore{}, err
		}
	}
	if err := s.checkSnapshot(VolumeOf(req.Source.Exact()), req.Snapshot); err != nil {
		return Restore{}, err
	}
	return s.server.BeginRestore(ctx, req)
}

func (s *claimScope) CancelRestore(ctx context.Context, ref RestoreRef) (Restore, error) {
	own, err := s.Snapshots(ctx, ref.Volume)
	if err != nil {
		return Restore{}, err
	}
	if !slices.ContainsFunc(own[0].Restores, func(r Restore) bool { return r.ID == ref.ID }) {
		return Restore{}, cluster.ENOENT.Errorf("no claim has the restore %d", ref.ID)
	}
	return s.server.CancelRestore(ctx, ref)
}
