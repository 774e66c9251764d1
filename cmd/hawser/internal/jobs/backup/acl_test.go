package backup

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
)

// TestPOSIXACLs backs up a tree with POSIX ACLs. A restore of the volume or of the tree must bring them back exactly.
func TestPOSIXACLs(t *testing.T) {
	s := newSource(t)
	list := []acl.POSIXEntry{
		{Tag: acl.POSIXOwner, Bits: 7},
		{Tag: acl.POSIXUser, ID: 9, Bits: 7},
		{Tag: acl.POSIXOwningGroup, Bits: 1},
		{Tag: acl.POSIXMask, Bits: 6},
		{Tag: acl.POSIXOthers},
	}
	set := cluster.SetAttr{Mask: cluster.SetACL, ACL: acl.POSIX{Access: list, Default: list}.Encode()}
	dir := s.make(volume.Create{Dir: root, Name: "team", Type: cluster.TypeDirectory, Attr: set})
	s.make(volume.Create{Dir: dir, Name: "f", Type: cluster.TypeRegular})
	want := s.backUp()

	whole, part := s.mirror(Options{}), s.second()
	must(0, part.beginExtract(Options{}, "/team", "copy"))
	whole.finish(TypeRestore)
	part.finish(TypeExtract)
	whole.wantTree(want)
	part.wantCopy("copy", s.subtree("team"))
}
