package node

import (
	"context"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/nfsd/ids"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/oncrpc/gss"
	"github.com/hawserfs/hawser/nfsd/oncrpc/krb5"
)

// flavors returns the security flavors in nfs.sec.
func flavors(nc *conf.NFS) (all []nfs4.Flavor) {
	known := map[string]nfs4.Flavor{"sys": nfs4.Sys, "krb5": nfs4.Krb5, "krb5i": nfs4.Krb5i, "krb5p": nfs4.Krb5p}
	for _, s := range nc.Sec {
		all = append(all, known[s])
	}
	return all
}

// security returns the RPCSEC_GSS implementation, and the realms of the keytab.
// Both are nil if Kerberos is off.
func security(nc *conf.NFS, limits ids.Limits) (oncrpc.Security, []string, error) {
	if !nc.UsesKerberos() {
		return nil, nil, nil
	}
	keys, err := krb5.Open(nc.Keytab)
	if err != nil {
		return nil, nil, err
	}
	realms := keys.Realms()
	who := ids.NewPrincipals(ids.PrincipalsConfig{Realms: realms, LocalRealms: nc.LocalRealms, Limits: limits})
	s, err := gss.New(gss.Config{Mechanism: keys, Logger: limits.Logger, Resolve: func(ctx context.Context, principal string) (gss.User, error) {
		u, err := who.Resolve(ctx, principal)
		return gss.User{UID: u.UID, GID: u.GID, GIDs: u.GIDs}, err
	}})
	return s, realms, err
}

func (n *Node) idLimits() ids.Limits { return ids.Limits{Logger: n.log, Kept: n.lookups} }

// names returns the mapping of owner names. Without nfs.domain, it accepts the domain that rpc.idmapd
// would choose, and the keytab's realms, because a client's domain is often its realm in lower case.
func names(nc *conf.NFS, realms []string, limits ids.Limits) *ids.Names {
	cfg := ids.NamesConfig{Domains: realms, DefaultDomain: ids.KeptDomain(limits.Kept), Limits: limits}
	if nc.Domain != "" {
		cfg.Domains, cfg.DefaultDomain = []string{nc.Domain}, nil
	}
	return ids.NewNames(cfg)
}
