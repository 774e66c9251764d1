package guard

import "github.com/hawserfs/hawser/vfs"

// A vfs.ControlDir and its entries belong to the export of their directory, and exist only if that has self_service.

// nobody is the id of all callers with AUTH_NONE, and of all Kerberos principals that name no user.
const nobody = 65534

// controlGrant returns what user, before squashing, may do in a vfs.ControlDir of o's export.
func (o *Object) controlGrant(user vfs.Cred) vfs.ControlGrant {
	g := o.grant
	payer := vfs.Payer{Limits: o.Limiter(), UID: user.UID} // reads can start a warm-up in any export
	if !g.selfService() {
		return vfs.ControlGrant{Payer: payer}
	}
	squashed := g.AllSquash || g.RootSquash && user.UID == 0 || user.UID == nobody
	return vfs.ControlGrant{Enabled: true, Client: g.host, Squashed: squashed, Payer: payer}
}

// selfService accepts a nil grant.
func (g *grant) selfService() bool { return g != nil && !g.pending() && g.options.SelfService }

// nameHost gives the caller's address to the grants of a new View, for the audit log of self-service.
func (v *View) nameHost() {
	name := func(g *grant) {
		for ; g != nil; g = g.unscoped {
			g.host = v.host
		}
	}
	name(v.all)
	for _, in := range v.volumes {
		name(in.whole)
		for _, g := range in.subdirs {
			name(g)
		}
	}
}
