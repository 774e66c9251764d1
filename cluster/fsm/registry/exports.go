package registry

import (
	"bytes"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// MaxExportBytes limits the encoded size of SetExports.
const MaxExportBytes = 512 << 10

var (
	keyExports        = []byte{'X'}      // the last SetExports
	keyExportsVersion = []byte{'X', 'V'} // separate, because every heartbeat reads it
	keyScopedExports  = []byte{'X', 'S'} // the last SetExports without KeepScopes
)

// An Export is an exported directory. The state machine does not interpret it.
type Export struct {
	Path   string
	Volume cluster.VolumeID
	Ino    cluster.Ino
	Gen    uint32
	Rules  []string // CLIENT(OPTIONS)
}

// SetExports replaces all exports. It fails with ECONFLICT unless Version follows the
// current version or the command repeats the last one.
type SetExports struct {
	Version uint64
	Exports []Export
	// KeepScopes preserves the result of View.ScopedExports.
	KeepScopes bool
	// AuditedSince is empty, or has a time or 0 for each export; see View.AuditedSince. It needs KeepScopes.
	AuditedSince []cluster.Time
	// Inherits is exports.Table.Inherits. It needs FeatureInheritance, KeepScopes, and AuditedSince for each export.
	Inherits map[uint64]bool
}

// FeatureInheritance covers SetExports.Inherits.
var FeatureInheritance = fsm.Feature{Name: "junctions that store whether they inherit", Level: cluster.Level12}

// Kind implements fsm.Body.
func (*SetExports) Kind() fsm.Kind { return KindSetExports }

// AppendTo implements fsm.Body.
func (c *SetExports) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, c.Version)
	dst = codec.AppendUvarint(dst, uint64(len(c.Exports)))
	for _, e := range c.Exports {
		dst = codec.AppendString(dst, e.Path)
		dst = codec.AppendUvarint(dst, uint64(e.Volume))
		dst = codec.AppendUvarint(dst, uint64(e.Ino))
		dst = codec.AppendUint32(dst, e.Gen)
		dst = codec.AppendUvarint(dst, uint64(len(e.Rules)))
		for _, r := range e.Rules {
			dst = codec.AppendString(dst, r)
		}
	}
	if c.KeepScopes {
		dst = codec.AppendBool(dst, true)
	}
	for _, since := range c.AuditedSince {
		dst = codec.AppendUvarint(dst, uint64(since))
	}
	for _, id := range slices.Sorted(maps.Keys(c.Inherits)) {
		dst = codec.AppendBool(codec.AppendUvarint(dst, id), c.Inherits[id])
	}
	return dst
}

func (c *SetExports) decode(d *codec.Dec) {
	c.Version = d.Uvarint()
	for range d.Count(8) {
		e := Export{Path: d.String(MaxExportBytes), Volume: cluster.VolumeID(d.Uvarint32()), Ino: cluster.Ino(d.Uvarint()), Gen: d.Uint32()}
		for range d.Count(1) {
			e.Rules = append(e.Rules, d.String(MaxExportBytes))
		}
		c.Exports = append(c.Exports, e)
	}
	if d.Len() > 0 {
		if c.KeepScopes = d.Bool(); !c.KeepScopes {
			d.Fail()
		}
	}
	if d.Len() > 0 {
		for range c.Exports {
			c.AuditedSince = append(c.AuditedSince, cluster.Time(d.Uvarint()))
		}
	}
	if d.Len() > 0 {
		c.Inherits = map[uint64]bool{}
	}
	for d.Len() > 0 && d.Err() == nil {
		id := d.Uvarint()
		c.Inherits[id] = d.Bool()
	}
}

func (c *SetExports) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	record := c.AppendTo([]byte{recordFormat})
	switch old, _ := tx.Get(nil, keyExports); {
	case bytes.Equal(old, record):
	case len(record)-1 > MaxExportBytes:
		return cluster.EINVAL, nil
	case c.Version != (View{tx}).ExportsVersion()+1:
		return cluster.ECONFLICT, nil
	default:
		if _, kept := tx.Get(nil, keyScopedExports); c.KeepScopes && !kept {
			if old == nil {
				old = new(SetExports).AppendTo([]byte{recordFormat})
			}
			tx.Set(keyScopedExports, old)
		}
		tx.Set(keyExports, record)
		tx.Set(keyExportsVersion, codec.AppendUint64(nil, c.Version))
	}
	return cluster.OK, nil
}

// ExportsVersion returns the version of the exports, or 0 if they were never set.
func (v View) ExportsVersion() uint64 {
	value, ok := v.Get(nil, keyExportsVersion)
	if !ok {
		return 0
	}
	d := codec.NewDec(value)
	return d.Uint64()
}

// Exports returns the exports and their version.
func (v View) Exports() (list []Export, version uint64, err error) {
	c, err := v.ExportTable()
	return c.Exports, c.Version, err
}

// ExportTable returns the last SetExports, or zeros.
func (v View) ExportTable() (SetExports, error) {
	if value, ok := v.Get(nil, keyExports); ok {
		return parseExportsRecord(value)
	}
	return SetExports{}, nil
}

// ScopedExports returns the exports that the handles of directories can name: those that were
// set last before the first SetExports with KeepScopes.
func (v View) ScopedExports() ([]Export, error) {
	// In this order, a concurrent first change cannot be mistaken for the old exports.
	list, _, err := v.Exports()
	if value, ok := v.Get(nil, keyScopedExports); ok {
		list, _, err = parseExports(value)
	}
	return list, err
}

// AuditedSince returns, by the path of an export, since when the access log has recorded as much of the
// export as it does now. It omits the exports for which that is unknown.
func (v View) AuditedSince() map[string]cluster.Time {
	c, _ := v.ExportTable() // Exports reports a damaged record
	times := map[string]cluster.Time{}
	for i, since := range c.AuditedSince {
		if since != 0 {
			times[c.Exports[i].Path] = since
		}
	}
	return times
}

func parseExports(value []byte) (list []Export, version uint64, err error) {
	c, err := parseExportsRecord(value)
	return c.Exports, c.Version, err
}

func parseExportsRecord(value []byte) (c SetExports, _ error) {
	d := codec.NewDec(value)
	if d.Uint8() != recordFormat {
		d.Fail()
	}
	c.decode(&d)
	return c, d.Done()
}
