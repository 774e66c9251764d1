package backend

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
)

// clusterService creates, joins, secures and upgrades the cluster.
type clusterService struct {
	member *member.Node
	data   *datapath.Path
	disks  *disk.Service
}

// Init creates a cluster on this node, and waits until its first volume is writable.
func (svc *clusterService) Init(ctx context.Context, req api.InitRequest) error {
	class, err := parseClass(req.Class, cluster.Class{Copies: 3})
	if err != nil {
		return err
	}
	if class.Disk != cluster.AnyDisk {
		return cluster.EINVAL.Errorf("cannot use disk=%v before any disk exists: create the cluster, then run `hawser class set`", class.Disk)
	}
	if class.ReadAhead != cluster.AdaptiveReadAhead {
		return cluster.EINVAL.Errorf("cannot use readahead=%v yet: create the cluster, then run `hawser class set`", class.ReadAhead)
	}
	if class.OldVersions != cluster.InheritedVersions {
		return cluster.EINVAL.Errorf("cannot use old_versions=%v yet: create the cluster, then run `hawser class set`", class.OldVersions)
	}
	if req.Class.Tier != (api.Tier{}) {
		return cluster.EINVAL.Errorf("cannot use a remote yet: create the cluster, then run `hawser remote add` and `hawser class set`")
	}
	if !svc.member.Member() { // otherwise the call resumes an earlier one, or fails
		if err := svc.disks.CheckUnused(); err != nil {
			return err
		}
	}
	create := svc.member.Init
	if req.Secure {
		create = svc.member.Security().Init
	}
	if err := create(ctx, req.Name, class); err != nil {
		return err
	}
	return svc.data.WaitWritable(ctx)
}

// Join adds this node to an existing cluster. A secure cluster needs req.Token.
func (svc *clusterService) Join(ctx context.Context, req api.JoinRequest) error {
	if req.Token != "" {
		return svc.member.Security().Join(ctx, req.Address, req.Token)
	}
	return svc.member.Join(ctx, req.Address)
}

// Secure converts an open cluster to TLS, and returns the nodes' certificates.
func (svc *clusterService) Secure(ctx context.Context) ([]member.CertStatus, error) {
	if err := svc.member.Security().Convert(ctx); err != nil {
		return nil, err
	}
	return svc.Certificates(ctx)
}

// ConfirmTime accepts the time of the nodes' clocks without the wait that follows a jump.
func (svc *clusterService) ConfirmTime(ctx context.Context) error { return svc.member.ConfirmTime(ctx) }

// Token returns a token with which nodes can join a secure cluster.
func (svc *clusterService) Token(ctx context.Context, req api.TokenRequest) (t api.Token, err error) {
	t.Token, t.Expires, err = svc.member.Security().Token(ctx, req.TTL, req.RevokeOthers)
	return t, err
}

// Certificates asks every node for its certificate.
func (svc *clusterService) Certificates(ctx context.Context) ([]member.CertStatus, error) {
	return svc.member.Security().Certificates(ctx)
}

// RenewCertificates makes every reachable node renew its certificate, and returns the results.
func (svc *clusterService) RenewCertificates(ctx context.Context) ([]member.CertStatus, error) {
	return svc.member.Security().Renew(ctx)
}

// RotateCertificates replaces the CA and the keys of all nodes, and returns the new certificates.
func (svc *clusterService) RotateCertificates(ctx context.Context) ([]member.CertStatus, error) {
	if err := svc.member.Security().Rotate(ctx); err != nil {
		return nil, err
	}
	return svc.Certificates(ctx)
}

// UpgradeStatus asks every node for its feature levels.
func (svc *clusterService) UpgradeStatus(ctx context.Context) (member.UpgradeStatus, error) {
	return svc.member.Upgrade().Status(ctx)
}

// FinishUpgrade raises the cluster to the newest feature level, if every node supports it.
func (svc *clusterService) FinishUpgrade(ctx context.Context) (member.UpgradeStatus, error) {
	return svc.member.Upgrade().Finish(ctx)
}
