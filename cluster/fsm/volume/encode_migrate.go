package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

func (f *SpecFence) appendTo(dst []byte) []byte {
	return codec.AppendUint64(appendJobKey(dst, f.JobKey), f.Digest)
}

func (f *SpecFence) decode(d *codec.Dec) { f.JobKey, f.Digest = decodeJobKey(d), d.Uint64() }

// Kind returns KindForgetNotes.
func (ForgetNotes) Kind() fsm.Kind { return KindForgetNotes }

// AppendTo appends the command's encoding to dst.
func (c ForgetNotes) AppendTo(dst []byte) []byte { return append(c.Fence.appendTo(dst), byte(c.Notes)) }

func (c *ForgetNotes) decode(d *codec.Dec) {
	c.Fence.decode(d)
	c.Notes = NoteKind(d.Uint8())
}

// Kind returns KindMigrate.
func (Migrate) Kind() fsm.Kind { return KindMigrate }

// AppendTo appends the command's encoding to dst.
func (c Migrate) AppendTo(dst []byte) []byte {
	dst = codec.AppendBool(codec.AppendUvarint(c.Fence.appendTo(dst), uint64(c.Dir)), c.Overwrite)
	dst = codec.AppendUvarint(appendNewBlobs(dst, c.Blobs), uint64(len(c.Steps)))
	for i := range c.Steps {
		dst = c.Steps[i].AppendTo(dst)
	}
	dst = codec.AppendUvarint(dst, uint64(len(c.Notes)))
	for _, n := range c.Notes {
		dst = codec.AppendString(codec.AppendString(append(dst, byte(n.Kind)), n.Key), n.Value)
	}
	if r := c.Replaced; r.Trash > 0 {
		dst = appendUvarints(append(dst, byte(optionReplaced)), uint64(r.Trash), r.Batch, uint64(r.Root))
		dst = codec.AppendString(codec.AppendString(dst, r.Path), r.DirPath)
	}
	return dst
}

// decode leaves the bytes of extents aliasing the command.
func (c *Migrate) decode(d *codec.Dec) {
	c.Fence.decode(d)
	c.Dir, c.Overwrite, c.Blobs = cluster.Ino(d.Uvarint()), d.Bool(), decodeNewBlobs(d)
	if n := decodeMigrationCount(d); n > 0 {
		c.Steps = make([]MigrationStep, n)
	}
	for i := range c.Steps {
		c.Steps[i].decode(d)
	}
	for range decodeMigrationCount(d) {
		c.Notes = append(c.Notes, JobNote{NoteKind(d.Uint8()), d.String(MaxJobNote), d.String(MaxJobNote)})
	}
	if optionReplaced.take(d) {
		c.Replaced = ReplacedFiles{cluster.Time(d.Uvarint()), d.Uvarint(), cluster.Ino(d.Uvarint()), d.String(MaxRemovalPath), d.String(MaxRemovalPath)}
		if c.Replaced.Trash <= 0 {
			d.Fail()
		}
	}
}

func decodeMigrationCount(d *codec.Dec) (items int) {
	if items = d.Count(1); items > MaxMigrationSteps {
		d.Fail()
		return 0
	}
	return items
}

func (a MigrationAction) setsAttributes() bool { return a == MigrateCreate || a == MigrateUpdate }

// AppendTo appends the step's encoding to dst.
func (s *MigrationStep) AppendTo(dst []byte) []byte {
	dst = codec.AppendString(append(dst, byte(s.Action)), s.Name)
	dst = codec.AppendBool(appendUvarints(dst, uint64(s.Old), uint64(s.Ino)), s.Shared)
	if s.Action.setsAttributes() {
		dst = codec.AppendString(appendAttr(dst, &s.Attr), s.Target)
		dst = appendSourceMark(dst, s.Source)
		dst = codec.AppendUvarint(dst, uint64(len(s.Xattrs)))
		for _, x := range s.Xattrs {
			dst = codec.AppendString(codec.AppendString(dst, x.Name), x.Value)
		}
	}
	if s.Action == MigrateMove {
		dst = appendSourceMark(codec.AppendString(dst, s.From), s.Source)
	}
	return appendNewExtents(dst, s.Extents)
}

func (s *MigrationStep) decode(d *codec.Dec) {
	if s.Action = MigrationAction(d.Uint8()); s.Action > MigrateMove {
		d.FailUnknown()
	}
	s.Name, s.Old, s.Ino, s.Shared = d.String(cluster.MaxName), cluster.Ino(d.Uvarint()), cluster.Ino(d.Uvarint()), d.Bool()
	if s.Action.setsAttributes() {
		decodeAttr(d, &s.Attr)
		s.Target, s.Source = d.String(cluster.MaxSymlink), decodeSourceMark(d)
		for range d.Count(2) {
			s.Xattrs = append(s.Xattrs, Xattr{d.String(cluster.MaxName), d.String(MaxXattrValue)})
		}
	}
	if s.Action == MigrateMove {
		s.From, s.Source = d.String(cluster.MaxName), decodeSourceMark(d)
	}
	s.Extents = decodeNewExtents(d)
}

func appendSourceMark(dst []byte, m SourceMark) []byte {
	return append(codec.AppendUint64(codec.AppendUvarint(dst, m.ID), m.Stamp), byte(m.State))
}

func decodeSourceMark(d *codec.Dec) SourceMark {
	return SourceMark{d.Uvarint(), d.Uint64(), CopyState(d.Uint8())}
}

// AppendTo appends the result's encoding to dst.
func (r MigrateResult) AppendTo(dst []byte) []byte {
	return appendUvarints(dst, r.Index, uint64(r.Ino))
}

// DecodeMigrateResult decodes the result of a successful Migrate.
func DecodeMigrateResult(body []byte) (MigrateResult, error) {
	d := codec.NewDec(body)
	r := MigrateResult{d.Uvarint(), cluster.Ino(d.Uvarint())}
	return r, d.Done()
}
