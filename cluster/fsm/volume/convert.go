package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A ConversionState is the stage of a Conversion. The numbers are stored.
type ConversionState uint8

// The states of a conversion. Only a running one changes.
const (
	Converting ConversionState = iota
	Converted
	ConversionCancelled
)

// The bounds of conversions.
const (
	maxConversions    = 64   // per volume, including finished ones
	maxConversionPath = 4096 // bytes
)

// A Conversion gives another class to the files below a directory, and rewrites their blobs
// accordingly. The group's leader performs it; this record holds only the request and the last
// reported progress. A new leader restarts the walk from the beginning, and skips what is
// already converted.
type Conversion struct {
	ID     uint64      // the index of the command that began it; 0 in a request
	Dir    cluster.Ino // a directory has one conversion at a time
	Path   string      // as requested, for display
	Copies uint8
	Code   cluster.Code
	Disk   cluster.DiskClass
	Unit   cluster.StripeUnit
	Begun  cluster.Time
	State  ConversionState
	Ended  cluster.Time // 0 while it runs
	// Progress, as of the last report.
	Pass   uint32 // number of the walk over the tree, from 1
	Walked uint64 // files that this pass has visited
	Files  uint64 // files that were below the directory in the last pass
	Blobs  uint64 // blobs rewritten
	Bytes  uint64 // bytes in those blobs
	Kept   uint64 // blobs left unchanged because another file needs their current form
	Errors uint64

	MinCopies uint8             // of the new class
	ReadAhead cluster.ReadAhead // of the new class

	Remote       cluster.RemoteID // of the new class; 0 brings offloaded data back
	RemoteAfter  uint32           // of the new class
	CopyImported bool             // also copy imported data into the cluster

	// KeepsRivals means that the records of later conversions to other classes stay while this one
	// runs. Only those records keep it from converting their files again.
	KeepsRivals bool
}

// NewConversion returns the argument of a PutConversion that applies class below dir.
func NewConversion(dir cluster.Ino, path string, class cluster.Class) Conversion {
	c := Conversion{Dir: dir, Path: path}
	c.setClass(class)
	return c
}

func (c *Conversion) setClass(class cluster.Class) {
	c.Copies, c.MinCopies, c.Code, c.Disk, c.Unit = class.Copies, class.MinCopies, class.Code, class.Disk, class.Unit
	c.ReadAhead, c.Remote, c.RemoteAfter = class.ReadAhead, class.Remote, class.RemoteAfter
}

// class returns the class for files and directories, which keep their consistency.
func (c *Conversion) class() cluster.Class {
	return cluster.Class{
		Copies: c.Copies, MinCopies: c.MinCopies, Code: c.Code, Disk: c.Disk, Unit: c.Unit, ReadAhead: c.ReadAhead,
		Remote: c.Remote, RemoteAfter: c.RemoteAfter,
	}
}

// Class returns the class that c gives to files and directories, without a consistency.
func (c *Conversion) Class() cluster.Class { return c.class() }

// Produces reports whether c would leave a file or directory of a class as it is.
func (c *Conversion) Produces(class cluster.Class) bool {
	class.Consistency = c.class().Consistency
	return class == c.class()
}

// PutConversion with ID 0 begins a conversion, and replaces any earlier one of the directory.
// The state machine assigns ID and Begun. With another ID, it reports the progress or end of a
// running conversion. Such a report fails with ENOENT if the conversion has ended or was
// restarted, so that its job stops.
//
// The command also fails with EINVAL for an invalid class, with ESTALE or ENOTDIR for Dir, and
// with ENOSPC if the volume needs the records of all its conversions or has used too many codes.
type PutConversion struct {
	Conversion Conversion
}

// A PutConversionResult is what PutConversion returns.
type PutConversionResult struct {
	Conversion Conversion
}

// Kind returns KindPutConversion.
func (PutConversion) Kind() fsm.Kind { return KindPutConversion }

// AppendTo appends the command's encoding to dst.
func (c PutConversion) AppendTo(dst []byte) []byte { return appendConversion(dst, &c.Conversion) }

func (c *PutConversion) decode(d *codec.Dec) { c.Conversion = decodeConversion(d) }

// AppendTo appends the result's encoding to dst.
func (r PutConversionResult) AppendTo(dst []byte) []byte { return appendConversion(dst, &r.Conversion) }

// DecodePutConversionResult decodes what PutConversion returned.
func DecodePutConversionResult(p []byte) (PutConversionResult, error) {
	d := codec.NewDec(p)
	r := PutConversionResult{decodeConversion(&d)}
	return r, d.Done()
}

func appendConversion(dst []byte, c *Conversion) []byte {
	dst = codec.AppendUvarint(dst, c.ID)
	dst = codec.AppendUint64(dst, uint64(c.Dir))
	dst = codec.AppendString(dst, c.Path)
	dst = append(appendClass(dst, c.class()), uint8(c.State))
	dst = codec.AppendUint64(codec.AppendUint64(dst, uint64(c.Begun)), uint64(c.Ended))
	dst = codec.AppendUvarint(dst, uint64(c.Pass))
	for _, n := range [...]uint64{c.Walked, c.Files, c.Blobs, c.Bytes, c.Kept, c.Errors} {
		dst = codec.AppendUvarint(dst, n)
	}
	return optionKeepsRivals.appendIf(optionImported.appendIf(dst, c.CopyImported), c.KeepsRivals)
}

func decodeConversion(d *codec.Dec) (c Conversion) {
	c.ID, c.Dir, c.Path = d.Uvarint(), cluster.Ino(d.Uint64()), d.String(maxConversionPath)
	c.setClass(decodeClass(d))
	c.State = ConversionState(d.Uint8())
	c.Begun, c.Ended = cluster.Time(d.Uint64()), cluster.Time(d.Uint64())
	c.Pass = d.Uvarint32()
	for _, n := range [...]*uint64{&c.Walked, &c.Files, &c.Blobs, &c.Bytes, &c.Kept, &c.Errors} {
		*n = d.Uvarint()
	}
	c.CopyImported = optionImported.take(d)
	c.KeepsRivals = optionKeepsRivals.take(d)
	return c
}

func appendConversionKey(dst []byte, dir cluster.Ino) []byte {
	return codec.AppendUint64(append(dst, prefixConversion), uint64(dir))
}

// applyPutConversion runs PutConversion.
func applyPutConversion(tx *fsm.Tx, _ *fsm.Envelope, c *PutConversion, dst []byte) ([]byte, cluster.Errno) {
	x := c.Conversion
	view := View{Reader: tx}
	if x.State > ConversionCancelled || len(x.Path) > maxConversionPath {
		return dst, cluster.EINVAL
	}
	if x.ID != 0 {
		was, ok := view.Conversion(x.Dir)
		if !ok || was.ID != x.ID || mutation.ConversionEnds.Holds() && was.State != Converting {
			return dst, cluster.ENOENT
		}
		x.Path, x.CopyImported, x.Begun, x.Ended = was.Path, was.CopyImported, was.Begun, 0
		x.KeepsRivals = was.KeepsRivals
		x.setClass(was.class())
		if x.State != Converting {
			x.Ended = tx.Time()
		}
	} else {
		if errno := beginConversion(tx, &x); errno != cluster.OK {
			return dst, errno
		}
	}
	tx.Set(appendConversionKey(nil, x.Dir), appendConversion(nil, &x))
	return PutConversionResult{x}.AppendTo(dst), cluster.OK
}

// beginConversion validates and initializes a new conversion. At the limit, it deletes the
// oldest finished one that no running conversion needs.
func beginConversion(tx *fsm.Tx, x *Conversion) cluster.Errno {
	if x.State != Converting || !validClass(x.class()) {
		return cluster.EINVAL
	}
	n, ok := loadInode(tx, x.Dir)
	switch {
	case !ok:
		return cluster.ESTALE
	case n.Type != cluster.TypeDirectory && tx.Kind() != KindConvertUnit:
		return cluster.ENOTDIR
	}
	others := View{Reader: tx}.Conversions()
	others = slices.DeleteFunc(others, func(y Conversion) bool { return y.Dir == x.Dir }) // the new one replaces it
	if len(others) >= maxConversions {
		var over *Conversion
		for i := range others {
			y := &others[i]
			needed := y.State == Converting || slices.ContainsFunc(others, func(c Conversion) bool { return c.needs(y) })
			if !needed && (over == nil || y.ID < over.ID) {
				over = y
			}
		}
		if over == nil {
			return cluster.ENOSPC
		}
		tx.Delete(appendConversionKey(nil, over.Dir))
	}
	if !wantSets(tx, x.class()) {
		return cluster.ENOSPC
	}
	begun := NewConversion(x.Dir, x.Path, x.class())
	begun.ID, begun.Begun, begun.CopyImported = tx.Index(), tx.Time(), x.CopyImported
	begun.KeepsRivals = x.KeepsRivals
	*x = begun
	return cluster.OK
}

// needs reports whether c must still see the record of a finished conversion. The two can share
// files through hard links and moves, so their directories do not matter.
func (c *Conversion) needs(finished *Conversion) bool {
	isRival := finished.ID > c.ID && finished.State == Converted && !finished.Produces(c.class())
	return c.KeepsRivals && c.State == Converting && isRival
}

// Conversion returns the last conversion of a directory, and whether there is one.
func (v View) Conversion(dir cluster.Ino) (Conversion, bool) {
	val, ok := v.Get(nil, appendConversionKey(nil, dir))
	if !ok {
		return Conversion{}, false
	}
	return mustDecodeConversion(dir, val), true
}

// Conversions returns the running and finished conversions, by directory.
func (v View) Conversions() (all []Conversion) {
	v.Ascend([]byte{prefixConversion}, []byte{prefixConversion + 1}, func(key, val []byte) bool {
		d := codec.NewDec(key[1:])
		all = append(all, mustDecodeConversion(cluster.Ino(d.Uint64()), val))
		return true
	})
	return all
}

func parseConversion(val []byte) (Conversion, bool) {
	d := codec.NewDec(val)
	c := decodeConversion(&d)
	return c, d.Done() == nil
}

func mustDecodeConversion(dir cluster.Ino, val []byte) Conversion {
	c, ok := parseConversion(val)
	if !ok || c.Dir != dir {
		damaged("the conversion of directory", uint64(dir))
	}
	return c
}

// checkConversions verifies that the conversion records are well-formed.
func (c *checker) checkConversions() {
	c.each(prefixConversion, func(key, val []byte) {
		d := codec.NewDec(key[1:])
		dir := cluster.Ino(d.Uint64())
		x, ok := parseConversion(val)
		if d.Done() != nil || !ok || x.Dir != dir || x.ID == 0 || x.State > ConversionCancelled ||
			!validClass(x.class()) {
			c.inodef(dir, "the record of its conversion is damaged")
		}
	})
}
