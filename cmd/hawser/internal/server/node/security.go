package node

import (
	"context"
	"log/slog"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/nfsd/ids"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/oncrpc/gss"
	"github.com/hawserfs/hawser/nfsd/oncrpc/krb5"
)

// flavors returns what nfs.sec says.
func flavors(nc *conf.NFS) (all []nfs4.Flavor) {
	known := map[string]nfs4.Flavor{"sys": nfs4.Sys, "krb5": nfs4.Krb5, "krb5i": nfs4.Krb5i, "krb5p": nfs4.Krb5p}
	for _, s := range nc.Sec {
		all = append(all, known[s])
	}
	return all
}

// security returns what serves RPCSEC_GSS, and the realms whose users are this
// machine's; nil if clients may not use it.
func security(nc *conf.NFS, log *slog.Logger) (oncrpc.Security, []string, error) {
	if !nc.UsesKerberos() {
		return nil, nil, nil
	}
	keys, err := krb5.Open(nc.Keytab)
	if err != nil {
		return nil, nil, err
	}
	realms := keys.Realms()
	who := ids.NewPrincipals(ids.PrincipalsConfig{Realms: realms, Limits: ids.Limits{Logger: log}})
	s, err := gss.New(gss.Config{Mechanism: keys, Logger: log, Resolve: func(ctx context.Context, principal string) (gss.User, error) {
		u, err := who.Resolve(ctx, principal)
		return gss.User(u), err
	}})
	return s, realms, err
}

// A nameFinder finds the number of an owner or group that a client names.
type nameFinder = func(ctx context.Context, owner string, group bool) (uint32, bool)

// names returns what finds owners; nil if clients give numbers only. With Kerberos Linux
// gives names, and has no other way when they are refused: chown fails. Its
// domain is the realm's in small letters unless somebody has set another one.
func names(nc *conf.NFS, realms []string, log *slog.Logger) nameFinder {
	domains := realms
	if nc.Domain != "" {
		domains = []string{nc.Domain}
	}
	if len(domains) == 0 {
		return nil
	}
	return ids.NewNames(ids.NamesConfig{Domains: domains, Limits: ids.Limits{Logger: log}}).ID
}
