package guard

import "github.com/hawserfs/hawser/vfs"

func (g *grant) pnfs() bool { return g != nil && !g.pending() && g.options.PNFS }

// PNFS reports whether o's export has the pnfs option.
func (o *Object) PNFS() bool { return o.grant.pnfs() }

// PNFS reports whether any of the caller's exports in a volume has the pnfs option.
func (v *View) PNFS(id vfs.VolumeID) bool {
	in := v.grantsIn(id)
	for _, g := range in.subdirs {
		if g.pnfs() {
			return true
		}
	}
	return in.whole.pnfs()
}
