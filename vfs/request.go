package vfs

import (
	"context"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
)

// A Request is one compound operation of one user. It is used by one goroutine.
type Request struct {
	ctx    context.Context
	cred   Cred
	turns  *ioqueue.User  // if not nil, it replaces the user of cred in the queues
	trace  *optrace.Trace // may be nil
	client uint64         // see SetClient
	fresh  bool           // reads must see everything committed before the request

	export     File // see SetExport
	control    ControlGrant
	rightsOnly bool
	repeatable bool
	striped    bool
	layout     WriteLayout
	machine    machine
	unopened   unopened
	affected   Affected
	atomic     atomicOptions
	transition transition
	listing    *ioqueue.Queue // in which it has a turn; see listing.go

	origin Origin
	replay bool
	op     uint16
	calls  uint16 // mutating calls of this operation so far

	// reads holds the request's state for each volume that it has used.
	reads []readState
}

// A readState is a request's state in one volume: the index at which it reads, and the attributes
// that its last command returned.
type readState struct {
	volume VolumeID
	index  uint64
	strict bool   // index covers everything that completed before the request began
	here   bool   // this node has applied index
	attrs  []Attr // as of index
}

// NewRequest returns a request of cred that ends with ctx.
func NewRequest(ctx context.Context, cred Cred) *Request {
	return &Request{ctx: ctx, cred: cred}
}

// Context returns the request's context.
func (r *Request) Context() context.Context { return r.ctx }

// Cred returns the caller's credential.
func (r *Request) Cred() *Cred { return &r.cred }

// upkeepRequest returns a request of the front-end itself, for work that its clients have left behind.
func upkeepRequest(ctx context.Context) *Request { return &Request{ctx: ctx, turns: &ioqueue.Anyone} }

// jobRequest returns a request of a background job.
func jobRequest(ctx context.Context) *Request { return &Request{ctx: ctx, turns: &ioqueue.Background} }

// user returns whose turn r's reads, writes and changes take.
func (r *Request) user() ioqueue.User {
	if r.turns != nil {
		return *r.turns
	}
	return ioqueue.Client(r.cred.UID)
}

// SetClient names the machine that has sent r: by State.Client, or by any other number that is not 0 if it has
// no state. A Read does not wait for the writes that may fill a hole if that machine writes the file itself.
func (r *Request) SetClient(client uint64) { r.client = client }

// Fresh makes r's later reads of file data see everything that was committed before r
// began, also in relaxed directories. Names and attributes are always read that way.
func (r *Request) Fresh() { r.fresh = true }

// SetRightsOnly lets Getattr, Access, Denied and Delegated run without waiting for writes.
// Owners, permissions and client state are still current. Sizes, times and set-id bits
// may not be, so the attributes must not reach a client. Turn it off before other calls.
func (r *Request) SetRightsOnly(on bool) { r.rightsOnly = on }

// SetRepeatable says that the client repeats r after EAGAIN, without any effect on its program. Calls may then
// fail with ErrNoQuorum instead of waiting. It is meant for calls that change nothing, and for Write.
func (r *Request) SetRepeatable(on bool) { r.repeatable = on }

// Striped says that r follows a Striping, so other nodes serve the neighbouring ranges.
// Its reads start no read-ahead.
func (r *Request) Striped() { r.striped = true }

// SetLayout implies Striped, and makes r's writes fail with ECONFLICT unless l still
// covers them when they commit.
func (r *Request) SetLayout(l WriteLayout) { r.striped, r.layout = true, l }

// Layout returns the layout that SetLayout set, for implementations of LayoutFencer.
func (r *Request) Layout() WriteLayout { return r.layout }

// A machine is the client that has sent a request. NFSv4.0 opens files only by their directory and name, so
// its clients have the zero value, which hides no names.
type machine struct {
	owner     string
	server    cluster.IdentityID
	stateless bool // it has no opens
}

// SetMachine names the client that has sent r, in a way that outlasts its state; see volume.Aside.
// One owner has a separate cache of names for each server.
func (r *Request) SetMachine(owner string, server cluster.IdentityID) {
	r.machine = machine{owner: owner, server: server}
}

// SetHost names a client of NFSv3 by its address.
func (r *Request) SetHost(address string) { r.machine = machine{owner: address, stateless: true} }

// String returns m as volume.Aside.Machine.
func (m machine) String() string { return fmt.Sprintf("%d %s", m.server, m.owner) }

// unopened holds the arguments of SetUnopened.
type unopened struct {
	file   File
	client uint64
}

// SetUnopened says that the caller has no open of f, unless one is recorded for client, which may be 0.
// The attributes of f then cannot be changed once it has no name. The zero File ends that.
func (r *Request) SetUnopened(f File, client uint64) { r.unopened = unopened{file: f, client: client} }

// Affected describes the files behind the names of a successful FS.Remove or FS.Rename.
type Affected struct {
	File     File // that has lost or changed a name
	Type     FileType
	Replaced Ino // the file that had the new name before, or 0
}

// SetAffected is for implementations of FS.Remove and FS.Rename.
func (r *Request) SetAffected(a Affected) { r.affected = a }

// Affected returns the files of r's latest removal or rename, or zero if the FS does not tell them.
func (r *Request) Affected() Affected { return r.affected }

// Reset makes r a new request, keeping its memory.
func (r *Request) Reset(ctx context.Context, cred Cred) {
	*r = Request{ctx: ctx, cred: cred, reads: r.reads[:0]}
}

// on returns the request's state for volume v, creating it if necessary.
func (r *Request) on(v VolumeID) *readState {
	for i := range r.reads {
		if r.reads[i].volume == v {
			return &r.reads[i]
		}
	}
	if n := len(r.reads); n < cap(r.reads) {
		r.reads = r.reads[:n+1]
		r.reads[n] = readState{volume: v, attrs: r.reads[n].attrs[:0]}
	} else {
		r.reads = append(r.reads, readState{volume: v})
	}
	return &r.reads[len(r.reads)-1]
}

// changed records the index of the request's own command, which also serves as a read index. It
// discards the remembered attributes.
func (r *Request) changed(v VolumeID, index uint64) {
	a := r.on(v)
	a.index, a.strict, a.here = max(a.index, index), true, false
	a.attrs = a.attrs[:0]
}

// remember caches attributes that the last command returned.
func (r *Request) remember(v VolumeID, attr *Attr) {
	a := r.on(v)
	a.attrs = append(a.attrs, *attr)
}

// forget discards the remembered attributes of volume v, after file data has changed.
func (r *Request) forget(v VolumeID) {
	a := r.on(v)
	a.attrs = a.attrs[:0]
}

// remembered returns the attributes of ino from the request's last command, or nil.
func (r *Request) remembered(v VolumeID, ino Ino) *Attr {
	for i := range r.reads {
		if a := &r.reads[i]; a.volume == v {
			for j := range a.attrs {
				if a.attrs[j].Ino == ino {
					return &a.attrs[j]
				}
			}
		}
	}
	return nil
}
