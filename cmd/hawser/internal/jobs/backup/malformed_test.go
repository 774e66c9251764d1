package backup

import (
	"errors"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// TestMalformedManifest stores manifests that have a valid checksum, but that no release writes. Each must count as damage.
func TestMalformedManifest(t *testing.T) {
	s := newSource(t)
	s.backUp()
	r := s.repo()
	valid := must(r.find(t.Context(), 1))
	read := func(change func(*manifest)) error {
		m := *valid
		change(&m)
		s.store.Set(s.location.Path+valid.key(), wrap(valid.key(), marshal(m)))
		stored, err := r.find(t.Context(), 1)
		if err == nil {
			_, err = r.readSettings(t.Context(), stored)
		}
		return err
	}
	must(0, read(func(m *manifest) { m.Layers = slices.Repeat(m.Layers, maxLayers) }))
	for name, change := range map[string]func(*manifest){
		"another number":    func(m *manifest) { m.Number++ },
		"no layers":         func(m *manifest) { m.Layers = nil },
		"too many layers":   func(m *manifest) { m.Layers = slices.Repeat(m.Layers, maxLayers+1) },
		"two lists of gaps": func(m *manifest) { m.Missing = slices.Repeat(m.Layers, 2) },
		"two settings":      func(m *manifest) { m.Settings = slices.Repeat(m.Settings, 2) },
		"files as settings": func(m *manifest) { m.Settings = m.Layers },
	} {
		if err := read(change); !errors.Is(err, errDamaged) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestOnlyManifestsHaveTheirVersions checks that another object with the version of a manifest counts as a newer format.
func TestOnlyManifestsHaveTheirVersions(t *testing.T) {
	s := newSource(t)
	s.backUp()
	const key = objectPrefix + "x"
	s.store.Set(s.location.Path+key, wrapAs(leanMagic, key, nil))
	_, err := s.repo().get(t.Context(), key)
	wantError(t, err, "newer release")
}

// TestRecordChoosesNoPlace checks that a record cannot point to this cluster's blobs or objects, or impose its class.
func TestRecordChoosesNoPlace(t *testing.T) {
	data := volume.UpdateKey{Ino: 2, Kind: volume.UpdateData}
	for _, u := range []volume.Update{
		{UpdateKey: data, Extents: []volume.NewExtent{{Len: 1, Blob: cluster.MakeBlobID(1, 1)}}},
		{UpdateKey: data, Object: &volume.Object{Remote: 1, Key: "k", Len: 1, Sums: []uint32{0}}},
		{Ino: 2, Kind: volume.UpdateInode, Attr: cluster.Attr{Type: cluster.TypeRegular, Class: oneCopy}, WholeClass: true},
	} {
		d := codec.NewDec(appendRecord(nil, &record{Update: u}))
		decodeRecord(&d)
		if d.Err() == nil {
			t.Errorf("%+v is accepted", u)
		}
	}
}
