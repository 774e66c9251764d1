package vfs

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// Create implements FS.
func (s *System) Create(r *Request, dir File, name string, args CreateArgs) (Created, error) {
	if dir == Root {
		return Created{}, cluster.EROFS
	}
	if dir.IsControlDir() {
		return s.createControl(r, dir, name, args)
	}
	c, err := s.begin(r, dir)
	if err != nil {
		return Created{}, err
	}
	m := c.m
	if m.isControlName(r, dir, name) {
		return Created{}, cluster.EEXIST
	}
	gen := uint32(s.cfg.Nonce())
	cmd := volume.Create{
		Cred: r.cred, Dir: dir.Ino, Name: name, Type: args.Type, How: volume.CreateHow(args.How),
		Verifier: args.Verifier, Attr: args.Attr, Gen: max(gen, 1), Target: args.Target, Major: args.Major, Minor: args.Minor,
		Open: storedState(args.Open), Level2: true,
	}
	cmd.Whiteouts = volume.IsWhiteout(args.Type, args.Major, args.Minor)
	cmd.Withholds = args.How == Exclusive && args.Attr.Mask&cluster.SetMode == 0 // the mode follows
	if args.Delegation != nil {
		cmd.Delegation, cmd.DelegationOnly = storedState(args.Delegation), args.DelegationOnly
	}
	body, done, err := c.executed(cmd.Kind())
	if foundName(&cmd, err) {
		done, err = false, nil
	}
	if err != nil {
		return Created{}, err
	}
	if done {
		return c.created(dir.Ino, body)
	}
	if err := m.closes.beforeRecord(r.ctx, args.Open); err != nil {
		return Created{}, err
	}
	m.drops.beforeShare(r, args.Open)
	body, err = c.proposeCreate(cmd)
	if err != nil {
		return Created{}, err
	}
	return c.created(dir.Ino, body)
}

// proposeCreate executes a Create. One that may truncate a file counts as a change of that file for the read
// leases (volume.Effect), and programs create most new files with O_TRUNC. So if the name is unknown here, the
// first step is a guarded Create, which does the same for a new name and nothing for an existing one.
func (c *call) proposeCreate(cmd volume.Create) ([]byte, error) {
	if !cmd.Truncates() {
		return c.propose(cmd)
	}
	first := cmd
	if _, exists := c.m.View.Lookup(cmd.Dir, cmd.Name); !exists {
		first.How = volume.Guarded
	}
	body, err := c.propose(first)
	if errors.Is(err, cluster.EREPLAY) { // an earlier attempt may have reached the second step
		c.replay = true
		if stored, done, err := c.executed(cmd.Kind()); done {
			return stored, err
		}
	}
	if !foundName(&cmd, err) {
		return body, err
	}
	c.origin.Step = 1
	return c.propose(cmd)
}

// foundName reports whether err is the result of a guarded first step of cmd, which never fails
// with EEXIST itself.
func foundName(cmd *volume.Create, err error) bool {
	return cmd.Truncates() && errors.Is(err, cluster.EEXIST)
}

// created decodes the result of a Create in dir.
func (c *call) created(dir Ino, body []byte) (Created, error) {
	m := c.m
	res, err := volume.DecodeCreateResult(body)
	if err != nil {
		return Created{}, err
	}
	c.remember(&res.Attr)
	m.names.noteParent(res.Attr.Ino, dir)
	return Created{
		File: m.file(&res.Attr), Attr: m.inodes.show(c.r, res.Attr), Dir: showInfo(res.Dir), Created: res.Created, Set: res.Set,
		Delegated: res.Delegated,
	}, nil
}

// Link implements FS.
func (s *System) Link(r *Request, f, dir File, name string) (Attr, ChangeInfo, error) {
	if f.Volume != dir.Volume {
		return Attr{}, ChangeInfo{}, cluster.EXDEV
	}
	if dir == Root || !dir.Live() {
		return Attr{}, ChangeInfo{}, cluster.EROFS
	}
	c, err := s.begin(r, f)
	if err != nil {
		return Attr{}, ChangeInfo{}, err
	}
	m := c.m
	if m.isControlName(r, dir, name) {
		return Attr{}, ChangeInfo{}, cluster.EEXIST
	}
	if a, _ := m.replica.peek(f); a.Nlink == 0 && a.Hidden > 0 && !m.inodes.mayUseAside(r, &a) {
		return Attr{}, ChangeInfo{}, cluster.ESTALE
	}
	body, err := c.once(volume.Link{Cred: r.cred, Ino: f.Ino, Dir: dir.Ino, Name: name})
	if errors.Is(err, cluster.ENOENT) { // f has no name; see inodeReader.accessible
		err = cluster.ESTALE
	}
	if err != nil {
		return Attr{}, ChangeInfo{}, err
	}
	res, err := volume.DecodeLinkResult(body)
	if err != nil {
		return Attr{}, ChangeInfo{}, err
	}
	c.remember(&res.Attr)
	return m.inodes.show(r, res.Attr), showInfo(res.Dir), nil
}

// Remove implements FS.
func (s *System) Remove(r *Request, dir File, name string) (ChangeInfo, error) {
	if dir == Root {
		return ChangeInfo{}, cluster.EROFS
	}
	if dir.IsControlDir() {
		return s.removeControl(r, dir, name)
	}
	c, err := s.begin(r, dir)
	if err != nil {
		return ChangeInfo{}, err
	}
	cmd := volume.Remove{Cred: r.cred, Dir: dir.Ino, Name: name, OnlyDirectory: r.atomic.directory, NoDirectory: r.atomic.nonDirectory}
	body, err := c.once(cmd)
	if err != nil {
		return ChangeInfo{}, c.m.removalError(r, dir, name, err)
	}
	res, err := volume.DecodeRemoveResult(body)
	r.SetAffected(Affected{File: c.m.file(&res.Attr), Type: res.Attr.Type})
	return showInfo(res.Dir), err
}

// removalError returns the error for a failed removal or rename of name in dir. After ENOENT, a client
// would cache that a ControlDir does not exist.
func (m *mount) removalError(r *Request, dir File, name string, err error) error {
	if errors.Is(err, cluster.ENOENT) && m.isControlName(r, dir, name) {
		return cluster.EROFS
	}
	return snapshotDir{m.inodes, dir}.removalError(r, name, err)
}

// Rename implements FS.
func (s *System) Rename(r *Request, fromDir File, fromName string, toDir File, toName string) (from, to ChangeInfo, err error) {
	if fromDir.Volume != toDir.Volume {
		return from, to, cluster.EXDEV
	}
	if fromDir == Root || !toDir.Live() {
		return from, to, cluster.EROFS
	}
	c, err := s.begin(r, fromDir)
	if err != nil {
		return from, to, err
	}
	if c.m.isControlName(r, toDir, toName) {
		return from, to, cluster.EEXIST
	}
	cmd := volume.Rename{Cred: r.cred, FromDir: fromDir.Ino, FromName: fromName, ToDir: toDir.Ino, ToName: toName, Dated: true}
	if ino := volume.AsideIno(toName); ino != 0 && r.machine != (machine{}) {
		cmd.Aside, cmd.Machine = true, r.machine.String()
		cmd.Opened = !r.machine.stateless && c.m.opens.has(ino) // an NFSv3 client may use the file after another client's open has ended
		cmd.Counted = s.cfg.Level() >= volume.FeatureCountedAsides.Level
		if !cmd.Counted && r.machine.stateless {
			cmd.Machine = machine{}.String() // the previous release does not tell these clients apart
		}
	}
	body, err := c.once(cmd)
	if err != nil {
		return from, to, c.m.removalError(r, fromDir, fromName, err)
	}
	res, err := volume.DecodeRenameResult(body)
	r.SetAffected(Affected{File: c.m.file(&res.Attr), Type: res.Attr.Type, Replaced: res.Replaced})
	return showInfo(res.From), showInfo(res.To), err
}
