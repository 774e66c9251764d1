package guard

import (
	"errors"
	"net/netip"
	"reflect"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/vfs"
)

// ErrFlavor means that sec= excludes the caller's flavor. The Object that accompanies it
// serves only to negotiate another one.
var ErrFlavor = errors.New("the export does not allow this security flavor")

// A caller is how a call was authenticated and transported.
type caller struct {
	flavor      exports.Flavor
	transport   exports.Transports
	trustedPort bool // privileged, or irrelevant because of Kerberos or RDMA
	rdma        bool
}

// refusedByRDMA reports whether the caller uses RDMA, and a rule, which may be nil, refuses that.
func (who caller) refusedByRDMA(r *exports.Rule) bool {
	if !who.rdma || r == nil {
		return false
	}
	// A flavor that sec= excludes can only negotiate another one, unless it may take locks.
	_, allowed := r.Options.For(who.flavor)
	if !allowed && !r.Options.InsecureLocks {
		return r.Options.RDMA == exports.RDMARefused
	}
	return !r.Options.AdmitsRDMA(who.flavor)
}

// securityNoRDMA is set in View.Security if the caller would reach more over TCP, so that it
// cannot get the cached replies of TCP requests.
const securityNoRDMA = 1 << 7

// securityTrustedPort is set in View.Security if the caller satisfies the option secure.
const securityTrustedPort = 1

// A grant is one export's decision for a caller.
type grant struct {
	exports.Permissions
	scope     vfs.File         // the exported directory, if it is a subdirectory
	options   *exports.Options // nil while a name lookup is pending
	limiter   *exports.Limiter
	host      string // the caller's address; see nameHost
	refusal   error
	reachable bool   // usable, possibly with another flavor
	locks     *grant // replaces this grant in NLM, under insecure_locks
	unscoped  *grant // replaces a subdirectory's grant in the volumes of the junctions below it

	onlyPortRefused bool // usable from a privileged port

	// A rule whose name lookup has no answer would lift ReadOnly, or RootSquash.
	mayBeWritable, mayTrustRoot bool

	outerAudit *outerAudit // may be nil
}

func newGrant(from exports.Grant, who caller) *grant {
	g := &grant{limiter: from.Limiter}
	if dir := vfs.File(from.Export.Dir); dir.Ino != cluster.RootIno {
		g.scope = dir
	}
	if from.Rule == nil {
		g.refusal = cluster.EAGAIN
		return g
	}
	g.options = &from.Rule.Options
	permissions, allowed := g.options.For(who.flavor)
	g.Permissions = permissions
	if g.options.InsecureLocks && !who.refusedByRDMA(from.Rule) && who.flavor == exports.Sys && (who.trustedPort || !g.options.Secure) {
		g.locks = new(*g)
		if !allowed {
			g.locks.Permissions = g.options.Security[0].Permissions
		}
	}
	// Flavor negotiation looks names up, and must not trust ids that sec= excludes.
	g.AllSquash = g.AllSquash || who.flavor == exports.None || who.flavor == exports.Sys && !allowed
	switch {
	case !g.options.Transports.Allows(who.transport), who.refusedByRDMA(from.Rule):
		g.refusal = cluster.EACCES
	case g.options.Secure && !who.trustedPort:
		g.refusal, g.onlyPortRefused = cluster.EPERM, allowed
	case !allowed:
		g.refusal, g.reachable = ErrFlavor, true
	default:
		g.reachable = true
	}
	for _, rule := range from.Undecided {
		other := newGrant(exports.Grant{Export: from.Export, Rule: rule}, who)
		if g.refusal != nil && other.refusal == nil {
			return newGrant(exports.Grant{Export: from.Export}, who)
		}
		g.noteUndecided(other)
		g.locks.noteUndecided(other.locks)
	}
	return g
}

// noteUndecided records what the grant of an undecided rule would add to g. Either may be nil.
func (g *grant) noteUndecided(other *grant) {
	if g == nil || other == nil || other.refusal != nil {
		return
	}
	g.mayBeWritable = g.mayBeWritable || g.ReadOnly && !other.ReadOnly
	g.mayTrustRoot = g.mayTrustRoot || g.RootSquash && !other.RootSquash && !other.AllSquash
}

func (g *grant) pending() bool { return g.options == nil }

// volumeGrants are a caller's exports in one volume.
type volumeGrants struct {
	whole   *grant // of the volume's root, or nil
	subdirs map[vfs.File]*grant
	scoped  map[vfs.File]bool // see identity.go
}

// A View is the namespace of one caller under one version of the exports. It is safe for
// concurrent use. Its methods refuse with ESTALE (a handle outside the caller's exports),
// ENOENT (a hidden name), EPERM (secure), EACCES (xprtsec=, RDMA, or no export at all), EAGAIN
// (a pending name lookup) or ErrFlavor.
type View struct {
	guard    *Guard
	access   *exports.Access
	host     string
	security uint8

	refusesPort bool // an export refuses the caller because of the option secure
	undecided   bool // a rule waits for a name lookup

	all        *grant // of "/", or nil
	volumes    map[vfs.VolumeID]volumeGrants
	junctions  *exports.Junctions
	restricted map[vfs.VolumeID]bool // see exports.Table.Restricted
	admission  error
	version    uint64 // changes with the set of visible exports

	lastPeer atomic.Pointer[peerCheck]
}

func newView(guard *Guard, access *exports.Access, who caller) *View {
	v := &View{guard: guard, access: access, admission: cluster.EACCES, volumes: map[vfs.VolumeID]volumeGrants{}}
	v.junctions, v.restricted = &access.Table.Junctions, access.Table.Restricted()
	v.version = (access.Table.Version + v.junctions.Version + access.Attached) << 32
	audited := auditLevelsOf(access)
	for i, from := range access.Grants {
		g, dir := newGrant(from, who), vfs.File(from.Export.Dir)
		v.undecided = v.undecided || len(from.Undecided) > 0
		g.outerAudit = audited.around(v, from)
		if who.refusedByRDMA(from.Rule) {
			v.security = securityNoRDMA
		}
		if errors.Is(g.refusal, cluster.EPERM) {
			v.refusesPort = true
		}
		if g.reachable {
			v.admission = nil
		} else if g.pending() && v.admission != nil {
			v.admission = cluster.EAGAIN
		}
		if dir == vfs.Root {
			v.all = g
			continue
		}
		if g.reachable {
			v.version += uint64(i + 1)
		}
		if len(v.junctions.In(dir.Volume)) > 0 {
			g.unscoped = g.withoutScope()
		}
		in := v.volumes[dir.Volume]
		switch {
		case dir.Ino == cluster.RootIno:
			in.whole = g
		case in.subdirs == nil:
			in.subdirs = map[vfs.File]*grant{dir: g}
		default:
			in.subdirs[dir] = g
		}
		v.volumes[dir.Volume] = in
	}
	for _, dir := range access.Scoped {
		in := v.volumes[dir.Volume]
		if in.scoped == nil {
			in.scoped = map[vfs.File]bool{}
		}
		in.scoped[vfs.File(dir)] = true
		v.volumes[dir.Volume] = in
	}
	return v
}

// grantsIn returns the exports that apply in a volume, including one that it inherits from
// "/" or through a junction.
func (v *View) grantsIn(id vfs.VolumeID) volumeGrants {
	in := v.volumes[id]
	if in.whole == nil {
		in.whole = v.inherited(id)
	}
	return in
}

// Admit returns nil if the caller can reach an export, and so may create client state.
func (v *View) Admit() error { return v.admission }

// Untrusted reports whether the caller's address has exports, but all of them refuse its port
// or transport. It may then be any user of that host, and must not manage the host's state.
func (v *View) Untrusted() bool {
	return errors.Is(v.admission, cluster.EACCES) && len(v.access.Grants) > 0
}

// Undecided reports whether one of the rules that may apply to the caller waits for a name lookup.
func (v *View) Undecided() bool { return v.undecided }

// NoteDelay must be called when the caller is told to retry, so that health can name a failed lookup as the cause.
func (v *View) NoteDelay() {
	if v.undecided {
		v.access.NoteDelay()
	}
}

// RefusesPort reports whether one of the caller's exports refuses its port.
func (v *View) RefusesPort() bool { return v.refusesPort }

// Security identifies the caller's flavor, transport and kind of port. A cached reply may
// be replayed only to a caller with the same value.
func (v *View) Security() uint8 { return v.security }

// Scopes returns the directories that the caller's new handles in a volume can have as their Scope.
func (v *View) Scopes(id vfs.VolumeID) (dirs []vfs.File) {
	in := v.volumes[id]
	for dir := range in.subdirs {
		dirs = append(dirs, dir)
	}
	for dir := range in.scoped {
		if in.subdirs[dir] == nil {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// A peerCheck caches a result of ActFor.
type peerCheck struct {
	host   string
	client *exports.Client
	access *exports.Access
	result error
}

// ActFor returns nil if the caller may use client state that was created from the address
// host. Client ids are guessable, but one client can have several addresses.
// So another address qualifies if it has every export of host, with the same options.
func (v *View) ActFor(host string) error {
	if host == v.host {
		return nil
	}
	if v.admission != nil {
		return v.admission
	}
	last := v.lastPeer.Load()
	if last == nil || last.host != host {
		addr, _ := netip.ParseAddr(host) // an invalid address matches only "*"
		last = &peerCheck{client: v.guard.exports.Client(addr)}
	}
	if access := last.client.Access(); access != last.access {
		last = &peerCheck{host, last.client, access, v.includes(access)}
		v.lastPeer.Store(last)
	}
	return last.result
}

func (v *View) includes(other *exports.Access) error {
	if other.Table != v.access.Table {
		return cluster.EAGAIN
	}
	rules := make(map[exports.Dir]*exports.Rule, len(v.access.Grants))
	for _, g := range v.access.Grants {
		rules[g.Export.Dir] = g.Rule
	}
	for _, g := range other.Grants {
		switch own, ok := rules[g.Export.Dir]; {
		case g.Rule == nil, ok && own == nil:
			return cluster.EAGAIN
		case !ok, !reflect.DeepEqual(&own.Options, &g.Rule.Options):
			return cluster.EACCES
		}
	}
	return nil
}
