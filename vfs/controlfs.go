package vfs

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// ControlDir is the name of the unlisted directory through which users inspect, warm, tune and seal its
// parent. It exists in live directories for requests with a ControlGrant. A real entry of that name hides it.
//
// Reading one of its files computes a Report. Creating one of its subdirectories makes a change, and
// that subdirectory exists for as long as the change holds. Unlike a write, mkdir shows the server's
// error in any shell.
const ControlDir = ".hawser"

// ControlSeal is the subdirectory of a ControlDir that exists while its parent is the root of a seal.
const ControlSeal = "seal"

// A Report is the name of a file in a ControlDir.
type Report string

// The reports.
const (
	ReportUsage  Report = "usage"
	ReportScan   Report = "scan"
	ReportStatus Report = "status"
	ReportWarm   Report = "warm"
	// ReportRemoved lists the hidden names in the tree.
	ReportRemoved Report = "removed"
	// ReportCancelWarm ends the reader's warm-ups of the tree. It is a report, so that it works on a read-only mount.
	ReportCancelWarm Report = "cancel-warm"
)

// Size returns the length of the report in bytes. It is constant, because a client reads only as much as
// the last attributes have promised. It is below a page, so that one READ fetches all of it.
func (r Report) Size() int {
	switch r {
	case ReportStatus, ReportRemoved:
		return 1536
	case ReportScan:
		return 320
	}
	return 128
}

// A ControlGrant gives a request a ControlDir in each directory. The zero value does not.
type ControlGrant struct {
	Enabled bool
	// Squashed means that other people may have the request's credential too. It can then change nothing.
	Squashed bool
	Client   string // the address
	Payer    Payer
}

// A Payer is charged for the data that a report loads.
type Payer struct {
	Limits RateLimits // of the request's export; nil: none
	UID    uint32     // before squashing
}

// RateLimits are the limits of an export, for work that outlasts its request.
type RateLimits interface {
	// Bandwidth returns the lowest of a user's limits in bytes per second, or math.MaxUint64.
	Bandwidth(uid uint32) uint64
	// Pace charges bytes to a user, and waits until the limits allow them or ctx ends.
	Pace(ctx context.Context, uid uint32, bytes int)
}

// SetControl says what r's export allows in a ControlDir.
func (r *Request) SetControl(g ControlGrant) { r.control = g }

// A ControlCall is a user's request in the ControlDir of Dir.
type ControlCall struct {
	Cred   Cred
	Client string
	Dir    File
	Name   string // of the entry
	Count  int    // the bytes that a read asks for, which its retries repeat
	Payer  Payer
}

// A Controller does the work behind the entries of a ControlDir. The System has checked the permissions,
// and this node's replica has every change that preceded the call.
type Controller interface {
	// Report returns the Size bytes of the Report that call names. It fails with EAGAIN if the client must ask again.
	// The users of a client share its cache, so the text must not depend on who asks.
	Report(ctx context.Context, call ControlCall) ([]byte, error)
	// Change passes cmd to commit, unless it refuses it. cmd is a volume.SetClass, a volume.BeginUnseal,
	// or a volume.BeginSeal whose Path it must fill in.
	Change(ctx context.Context, call ControlCall, cmd fsm.Body, commit func(fsm.Body) error) error
	// NoteMiss reports that a read of a small file in a sealed tree has waited, so that the tree can be warmed when
	// a user begins to read all of it. It must not block, or keep file or the groups of call.Cred.
	NoteMiss(call ControlCall, file *Attr, treeBytes uint64)
}

// A controlEntry describes a ControlDir, or one of its entries.
type controlEntry struct {
	name    string
	report  bool
	setting volume.ClassFields // if it is not zero, the entry exists while that field has its value in class
	class   Class
}

// controlEntries is indexed by File.Snapshot minus firstControl. Clients keep handles indefinitely, so
// add entries only at the end.
var controlEntries = func() []controlEntry {
	list := []controlEntry{{name: ControlDir}, {name: ControlSeal}}
	for _, r := range []Report{ReportUsage, ReportScan, ReportStatus, ReportWarm} {
		list = append(list, controlEntry{name: string(r), report: true})
	}
	for _, c := range []cluster.Consistency{cluster.Strict, cluster.Relaxed} {
		list = append(list, controlEntry{name: "consistency=" + c.String(), setting: volume.FieldConsistency, class: Class{Consistency: c}})
	}
	for u := range cluster.StripeUnit(6) {
		list = append(list, controlEntry{name: "unit=" + u.String(), setting: volume.FieldUnit, class: Class{Unit: u}})
	}
	for r := range cluster.ReadAhead(9) {
		list = append(list, controlEntry{name: "readahead=" + r.String(), setting: volume.FieldReadAhead, class: Class{ReadAhead: r}})
	}
	list = append(list, controlEntry{name: string(ReportCancelWarm), report: true})
	for o := range cluster.SharedVersions + 1 {
		list = append(list, controlEntry{name: "old_versions=" + o.String(), setting: volume.FieldOldVersions, class: Class{OldVersions: o}})
	}
	return append(list, controlEntry{name: string(ReportRemoved), report: true})
}()

// listed is false for the reports that have an effect, so that `cat .hawser/*` has none.
func (e *controlEntry) listed() bool {
	return Report(e.name) != ReportWarm && Report(e.name) != ReportCancelWarm
}

// firstControl is the File.Snapshot of a ControlDir, whose other fields are its parent's. The values from
// there to SnapshotList are for its entries.
const firstControl = SnapshotList - 255

// Control reports whether f is a ControlDir or one of its entries.
func (f File) Control() bool {
	return f.Snapshot >= firstControl && int(f.Snapshot-firstControl) < len(controlEntries)
}

// IsControlDir reports whether f is a ControlDir.
func (f File) IsControlDir() bool { return f.Snapshot == firstControl }

// synthetic reports whether f has no inode of its own, in any snapshot.
func (f File) synthetic() bool { return f.Snapshot == SnapshotList || f.Control() }

// controlEntry requires f.Control.
func (f File) controlEntry() *controlEntry { return &controlEntries[f.Snapshot-firstControl] }

// ControlName returns the name of f, which must be Control.
func (f File) ControlName() string { return f.controlEntry().name }

// controlNamed returns the entry of the ControlDir dir that has a name, whether or not it exists now.
func controlNamed(dir File, name string) (File, bool) {
	i := slices.IndexFunc(controlEntries, func(e controlEntry) bool { return e.name == name })
	return dir.At(firstControl + SnapshotID(i)), i > 0
}
