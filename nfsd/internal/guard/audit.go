package guard

import (
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// RecordTo sets the recorder of the exports with the option audit=. It must precede the first call.
func (g *Guard) RecordTo(r fileaudit.Recorder) { g.recorder = r }

func (o *Object) auditLevel() exports.AuditLevel {
	if o.grant == nil || o.grant.pending() {
		return exports.AuditNone
	}
	if outer := o.grant.outerAudit; outer != nil {
		return max(o.grant.options.Audit, outer.level())
	}
	return o.grant.options.Audit
}

// auditLevels has the level that each export passes on to the exports inside it, for one client. That is the level
// of the client's rule there or, if no rule matches the client, the highest of any rule. An export that says nothing
// has no entry, and AuditNone stands for audit=none.
type auditLevels map[vfs.File]exports.AuditLevel

// auditKey returns the key of an exported directory in auditLevels.
func auditKey(dir exports.Dir) vfs.File {
	if dir.Ino == cluster.RootIno {
		return rootOf(dir.Volume)
	}
	return vfs.File(dir)
}

func auditLevelsOf(access *exports.Access) auditLevels {
	levels := auditLevels{}
	for i := range access.Table.Exports {
		e := &access.Table.Exports[i]
		if level := e.HighestAudit(); level != exports.AuditNone {
			levels[auditKey(e.Dir)] = level
		}
	}
	for _, g := range access.Grants {
		switch key := auditKey(g.Export.Dir); {
		case g.Rule == nil:
		case g.Rule.Options.Audit != exports.AuditNone, g.Rule.DeclinesAudit():
			levels[key] = g.Rule.Options.Audit
		default:
			delete(levels, key)
		}
	}
	return levels
}

// outerAuditLife is how long an outerAudit keeps its level. A rename on any node can change the directories above an export.
const outerAuditLife = time.Second

// An outerAudit finds the level that one export inherits from the exports around it.
type outerAudit struct {
	view   *View
	levels auditLevels
	dir    exports.Dir
	last   atomic.Pointer[foundLevel]
}

type foundLevel struct {
	level exports.AuditLevel
	at    time.Time
}

// around returns the outerAudit of a grant, or nil if the grant can inherit nothing.
func (levels auditLevels) around(v *View, g exports.Grant) *outerAudit {
	if len(levels) == 0 || g.Rule == nil || g.Export.Dir == exports.Root || g.Rule.Options.Audit == exports.AuditAccess {
		return nil
	}
	return &outerAudit{view: v, levels: levels, dir: g.Export.Dir}
}

func (a *outerAudit) level() exports.AuditLevel {
	last := a.last.Load()
	if last == nil || time.Since(last.at) >= outerAuditLife {
		last = &foundLevel{level: a.find(), at: time.Now()}
		a.last.Store(last)
	}
	return last.level
}

// find returns the highest level from the export outwards, up to the first export with audit=none.
func (a *outerAudit) find() (highest exports.AuditLevel) {
	dirs := []exports.Dir{a.dir}
	_, known := a.view.guard.peekAbove(a.dir.Volume, a.dir.Ino, func(dir vfs.File) bool {
		dirs = append(dirs, exports.Dir(dir))
		return false
	})
	if !known { // this node lacks the directories, so any audited export of the volume may be among them
		for dir, level := range a.levels {
			if dir.Volume == a.dir.Volume && level != exports.AuditNone {
				dirs = append(dirs, exports.Dir(dir))
			}
		}
	}
	dirs = append(dirs, exports.Dir(rootOf(a.dir.Volume)))
	dirs = append(dirs, a.view.junctions.Above(a.dir.Volume)...)
	for _, dir := range append(dirs, exports.Root) {
		level, stated := a.levels[auditKey(dir)]
		if stated && level == exports.AuditNone {
			break
		}
		highest = max(highest, level)
	}
	return highest
}

// Audited reports whether o's export has or inherits the option audit=. If not, View.Audit records nothing for it.
func (o *Object) Audited() bool { return o.auditLevel() != exports.AuditNone }

// Audit records an operation on o if its export asks for that. source is the other file of an operation
// that has two, or nil. Audit fills in the event's client and principal. It must precede the reply.
func (v *View) Audit(call *oncrpc.Call, e *fileaudit.Event, o, source *Object) {
	// A copy reads its source, which may be in another export.
	auditsAccess := o.auditLevel() >= exports.AuditAccess || source != nil && source.auditLevel() >= exports.AuditAccess
	wanted := e.IsChange() && (o.Audited() || auditsAccess) || e.IsAccess() && auditsAccess
	if !wanted {
		return
	}
	e.Client = v.host
	if gss := call.Cred.GSS; gss != nil {
		e.Principal = gss.Principal
	}
	v.guard.recorder.Record(*e)
}

// noteFound tells the recorder the name of an entry of dir.
func (v *View) noteFound(dir *Object, name string, f vfs.File, kind vfs.FileType) {
	if dir.Audited() && f.Volume == dir.File.Volume && dir.File.Snapshot == f.Snapshot {
		v.guard.recorder.Found(Entry(dir.File, name, f), kind == cluster.TypeDirectory)
	}
}

// Entry returns the target of an operation on a name in dir. f is the entry's file, or zero if that is unknown.
func Entry(dir vfs.File, name string, f vfs.File) fileaudit.Target {
	return fileaudit.Target{File: fileaudit.File(f), Dir: fileaudit.File(dir), Name: name}
}

// Target returns the target of an operation on a name in f, or on f itself if the name is empty.
func Target(f vfs.File, name string) fileaudit.Target {
	if name == "" {
		return fileaudit.Target{File: fileaudit.File(f)}
	}
	return Entry(f, name, vfs.File{})
}

// AddAffected completes the event of a removal or a rename that r has executed.
func AddAffected(e *fileaudit.Event, r *vfs.Request) {
	if e.Result == fileaudit.OK {
		a := r.Affected()
		e.Target.File, e.Type, e.Replaced = fileaudit.File(a.File), a.Type, a.Replaced
	}
}

// AccessResult returns what the answer to an ACCESS means for the log. A client that may read a regular
// file can serve it from its cache without another request. A client that is denied the right to read refuses the user by itself.
func AccessResult(kind vfs.FileType, wanted, granted uint32) (fileaudit.Op, fileaudit.Result) {
	switch {
	case wanted != 0 && granted == 0:
		return fileaudit.Access, fileaudit.Denied
	case wanted&^granted&vfs.AccessRead != 0:
		return fileaudit.ReadAccess, fileaudit.Denied
	case kind == cluster.TypeRegular && granted&(vfs.AccessRead|vfs.AccessExecute) != 0:
		return fileaudit.Access, fileaudit.OK
	}
	return fileaudit.Access, fileaudit.Failed
}
