package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A WriteLayout lets a pNFS client write a file through any front-end.
type WriteLayout = volume.WriteLayout

// LayoutFencer is the part of FS that refuses delayed writes of pNFS data servers.
// Its methods are safe to repeat, so they ignore the request's origin.
type LayoutFencer interface {
	// GrantLayout returns a layout for Request.SetLayout. It fails with ENOENT unless the
	// client has a State of f.
	GrantLayout(r *Request, f File, client uint64) (WriteLayout, error)
	// FenceLayouts makes writes to [start, end) under the client's existing layouts of f fail,
	// including those in flight. If the client has none, it costs one local lookup.
	// Layouts from another front-end count only if they were granted before this one last
	// called FS.States in the volume.
	FenceLayouts(r *Request, f File, client, start, end uint64) error
}

// GrantLayout implements LayoutFencer.
func (s *System) GrantLayout(r *Request, f File, client uint64) (WriteLayout, error) {
	if !f.Live() {
		return WriteLayout{}, cluster.EROFS
	}
	m, _, err := s.regularMount(r, f)
	if err != nil {
		return WriteLayout{}, err
	}
	body, err := m.proposer.propose(r, volume.GrantLayout{Ino: f.Ino, Client: client})
	if err != nil {
		return WriteLayout{}, err
	}
	// FenceLayouts must find the layout in the local replica.
	if err := m.replica.wait(r, r.on(m.ID)); err != nil {
		return WriteLayout{}, err
	}
	return volume.DecodeWriteLayout(body)
}

// FenceLayouts implements LayoutFencer.
func (s *System) FenceLayouts(r *Request, f File, client, start, end uint64) error {
	m, err := s.mount(f)
	if err == nil && f.Live() && m.View.HasWriteLayout(f.Ino, client) {
		_, err = m.proposer.propose(r, volume.FenceLayouts{Ino: f.Ino, Client: client, Start: start, End: end})
	}
	return err
}
