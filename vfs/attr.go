package vfs

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// rootFSID is the FSID of Root, the directory that lists the volumes.
var rootFSID = FSID{}

// rootAttr returns the attributes of the list of volumes.
func (s *System) rootAttr() Attr {
	n := len(s.volumes())
	return Attr{
		Ino: cluster.RootIno, Type: cluster.TypeDirectory, Mode: 0o555, Nlink: 2 + uint32(n),
		Size: 4096, Change: s.listed.Load(), Parent: cluster.RootIno,
	}
}

// Volume implements FS.
func (s *System) Volume(_ *Request, f File) (Volume, error) {
	if f == Root {
		return Volume{FSID: rootFSID}, nil
	}
	if a := s.Absent(f.Volume); a != nil {
		return a.Volume, nil
	}
	m, err := s.mount(f)
	if err != nil {
		return Volume{}, err
	}
	return m.Volume, nil
}

// MountedOn implements FS.
func (s *System) MountedOn(f File) Ino {
	if f.Ino == cluster.RootIno && f.Volume != cluster.ClusterGroup && f.Live() {
		return CoveredBy(f.Volume)
	}
	return f.ID()
}

// Getattr implements FS.
func (s *System) Getattr(r *Request, f File) (Attr, error) {
	if f == Root {
		return s.rootAttr(), nil
	}
	m, err := s.mount(f)
	if err != nil {
		return Attr{}, err
	}
	return m.inodes.shown(r, f)
}

// rights maps each access right to the mode bits that it needs on a file and on a directory.
var rights = [...]struct{ right, file, dir uint32 }{
	{AccessRead, volume.MayRead, volume.MayRead},
	{AccessLookup, 0, volume.MayExec},
	{AccessModify, volume.MayWrite, volume.MayWrite | volume.MayExec},
	{AccessExtend, volume.MayWrite, volume.MayWrite | volume.MayExec},
	{AccessDelete, 0, volume.MayWrite | volume.MayExec},
	{AccessExecute, volume.MayExec, 0},
}

// Access implements FS.
func (s *System) Access(r *Request, f File, want uint32) (uint32, error) {
	a, err := s.Getattr(r, f)
	if err != nil {
		return 0, err
	}
	if m := (*s.mounts.Load())[f.Volume]; m != nil {
		if f.Control() {
			have, err := m.inodes.controlOf(f).access(r, f)
			return want & have, err
		}
		switch present, err := m.names.presentLimit(r, f, &a); {
		case errors.Is(err, cluster.EACCES):
			return 0, nil
		case err != nil:
			return 0, err
		case present != nil:
			want = grantedAccess(present, r.Cred(), want)
		}
	}
	if f == Root {
		want &^= AccessModify | AccessExtend | AccessDelete
	}
	return grantedAccess(&a, r.Cred(), want), nil
}

// grantedAccess returns those of the wanted access rights that the attributes a give to cred.
func grantedAccess(a *Attr, cred *Cred, want uint32) uint32 {
	if a.ACL != "" && a.Type == cluster.TypeDirectory {
		return want & directoryAccess(a, cred)
	}
	var have uint32
	for _, n := range rights {
		bits := n.file
		if a.Type == cluster.TypeDirectory {
			bits = n.dir
		}
		if want&n.right == 0 || bits == 0 {
			continue
		}
		if volume.Allowed(a, cred, bits) {
			have |= n.right
		}
	}
	return have
}

// Setattr implements FS.
func (s *System) Setattr(r *Request, f File, set SetAttr, opened bool) (Attr, error) {
	if f == Root {
		return Attr{}, cluster.EROFS
	}
	c, err := s.begin(r, f)
	if err != nil {
		return Attr{}, err
	}
	m := c.m
	body, done, err := c.executed(volume.KindSetAttr, volume.KindPunch)
	switch {
	case err != nil:
		return Attr{}, err
	case done:
		return c.attrResult(body)
	}
	if err := m.inodes.admitChange(r, f); err != nil {
		return Attr{}, err
	}
	if err := m.preferPOSIX(r, f, &set); err != nil {
		return Attr{}, err
	}
	cmd := volume.SetAttr{Cred: r.cred, Ino: f.Ino, Attr: set, Open: opened, Level2: true}
	cmd.ReportBefore, cmd.CheckCtime, cmd.Ctime = r.atomic.track, r.atomic.checkCtime, r.atomic.ctime
	if c.origin.Step > 0 { // an earlier attempt passed the check, and its steps changed the ctime
		cmd.ReportBefore, cmd.CheckCtime = false, false
	}
	cmd.VisibleMode = set.Mask&(cluster.SetMode|cluster.SetACL) == cluster.SetMode
	if set.Mask&cluster.SetSize != 0 {
		if err := m.steps.begin(r, f.Ino); err != nil {
			return Attr{}, err
		}
		defer m.steps.end(f.Ino)
		return c.truncate(f, cmd)
	}
	return c.attrCommand(cmd)
}

// Statfs implements FS.
func (s *System) Statfs(r *Request, f File) (Statfs, error) {
	var total, free, avail, inodes, used uint64
	var quotas []Quota
	const maxFiles = 1 << 40
	if f != Root {
		m, err := s.mount(f)
		if err != nil {
			return Statfs{}, err
		}
		a, err := m.inodes.attr(r, f)
		if err != nil {
			return Statfs{}, err
		}
		if err := m.replica.strict(r); err != nil { // every write changes the usage
			return Statfs{}, err
		}
		u := m.View.Usage()
		inodes, used = min(maxFiles, u.Inodes), u.Bytes
		total, free, avail = s.space.available(m.ID, a.Class)
		quotas = m.View.QuotasOf(f.Ino)
	}
	st := Statfs{
		TotalBytes: total, FreeBytes: free, AvailBytes: avail,
		TotalFiles: maxFiles, FreeFiles: maxFiles - inodes, AvailFiles: maxFiles - inodes,
		UsedBytes: used,
	}
	st.limitTo(quotas)
	return st, nil
}

// attrCommand executes a command whose result is attributes.
func (c *call) attrCommand(b fsm.Body) (Attr, error) {
	body, err := c.propose(b)
	if err != nil {
		return Attr{}, err
	}
	return c.attrResult(body)
}

// attrResult returns the attributes in a command's result.
func (c *call) attrResult(body []byte) (Attr, error) {
	res, err := volume.DecodeAttrResult(body)
	if err != nil {
		return Attr{}, err
	}
	c.remember(&res.Attr)
	c.recordTransition(&res)
	return c.m.inodes.show(c.r, res.Attr), nil
}
