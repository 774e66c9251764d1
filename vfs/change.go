package vfs

import (
	"cmp"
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
		Open: storedState(args.Open), Level2: s.cfg.level2Rules(),
	}
	cmd.Whiteouts = volume.IsWhiteout(args.Type, args.Major, args.Minor) && s.cfg.Level() >= volume.FeatureWhiteouts.Level
	modeFollows := args.How == Exclusive && args.Attr.Mask&cluster.SetMode == 0
	cmd.Withholds = modeFollows && s.cfg.Level() >= volume.FeatureWithholding.Level
	if args.Delegation != nil && s.cfg.level6Rules() {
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
		return s.created(&c, &cmd, body)
	}
	if err := s.admitACL(&cmd.Attr); err != nil {
		return Created{}, err
	}
	if err := m.closes.beforeRecord(r.ctx, args.Open); err != nil {
		return Created{}, err
	}
	m.drops.beforeShare(r, args.Open)
	body, err = c.proposeCreate(cmd)
	if err != nil {
		return Created{}, err
	}
	return s.created(&c, &cmd, body)
}

// proposeCreate executes a Create. One that may truncate a file delays all reads under the lease of a node
// of release 0.4 (volume.Scope), and programs create most new files with O_TRUNC. So if the name is
// unknown here, the first step is a guarded Create, which does the same for a new name and nothing for an
// existing one. Below cluster.Level7, the next front-end might give that step's EEXIST to the client.
func (c *call) proposeCreate(cmd volume.Create) ([]byte, error) {
	if !cmd.Truncates() {
		return c.propose(cmd)
	}
	first := cmd
	if _, exists := c.m.View.Lookup(cmd.Dir, cmd.Name); !exists && c.m.cfg.Level() >= cluster.Level7 {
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

// created decodes the result of a Create.
func (s *System) created(c *call, cmd *volume.Create, body []byte) (Created, error) {
	m := c.m
	res, err := volume.DecodeCreateResult(body)
	if err != nil {
		return Created{}, err
	}
	if cmd.How == volume.Exclusive && res.Attr.UID != cmd.Owner() {
		// At feature level 1 the state machine accepts the verifier from any user.
		return Created{}, cmp.Or(c.dropOpen(cmd, res.Attr.Ino), error(cluster.EEXIST))
	}
	c.remember(&res.Attr)
	m.names.noteParent(res.Attr.Ino, cmd.Dir)
	return Created{
		File: m.file(&res.Attr), Attr: m.inodes.show(res.Attr), Dir: showInfo(res.Dir), Created: res.Created, Set: res.Set,
		Delegated: res.Delegated,
	}, nil
}

// dropOpen deletes the open that cmd has recorded, if any, because its request fails.
func (c *call) dropOpen(cmd *volume.Create, ino Ino) error {
	if cmd.Open == nil {
		return nil
	}
	_, err := c.m.proposer.propose(c.r, volume.DropStates{Refs: []volume.StateRef{{Ino: ino, Other: cmd.Open.Other}}})
	return err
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
	return m.inodes.show(res.Attr), showInfo(res.Dir), nil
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
	opt := s.cfg.atomicOptions(r)
	body, err := c.once(volume.Remove{Cred: r.cred, Dir: dir.Ino, Name: name, OnlyDirectory: opt.directory, NoDirectory: opt.nonDirectory})
	if err != nil {
		return ChangeInfo{}, c.m.removalError(r, dir, name, err)
	}
	res, err := volume.DecodeRemoveResult(body)
	if err == nil && res.Attr.Nlink == 0 {
		r.SetUnlinked(c.m.file(&res.Attr))
	}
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
	body, err := c.once(volume.Rename{
		Cred: r.cred, FromDir: fromDir.Ino, FromName: fromName, ToDir: toDir.Ino, ToName: toName,
		Dated: s.cfg.Level() >= volume.FeatureArrivals.Level,
	})
	if err != nil {
		return from, to, c.m.removalError(r, fromDir, fromName, err)
	}
	res, err := volume.DecodeRenameResult(body)
	r.SetAffected(Affected{File: c.m.file(&res.Attr), Type: res.Attr.Type, Replaced: res.Replaced})
	return showInfo(res.From), showInfo(res.To), err
}
