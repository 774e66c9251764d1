package volume

import (
	"bytes"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// AtPath applies a command if Path still leads to the directory Dir, and otherwise fails with ESTALE. A command
// names inodes, so without this check a rename could redirect it after the proposer has checked and resolved the path.
type AtPath struct {
	Path    string // within the volume, of at most MaxRemovalPath bytes
	Dir     cluster.Ino
	Command fsm.Body // of one of atPathKinds
}

var atPathKinds = []fsm.Kind{
	KindCreate, KindCreate | byteNames, KindSetAttr, KindSetClass, KindSwapQuota, KindRemoveQuota, KindRemoveTree, KindUndoRemoval,
}

// An encodedCommand is a command that its own handler has yet to decode.
type encodedCommand struct {
	kind fsm.Kind
	body []byte
}

func (c encodedCommand) Kind() fsm.Kind             { return c.kind }
func (c encodedCommand) AppendTo(dst []byte) []byte { return append(dst, c.body...) }

// Kind returns KindAtPath.
func (AtPath) Kind() fsm.Kind { return KindAtPath }

// AppendTo appends the command's encoding to dst.
func (c AtPath) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendString(dst, c.Path), uint64(c.Dir))
	return c.Command.AppendTo(append(dst, byte(c.Command.Kind())))
}

func (c *AtPath) decode(d *codec.Dec) {
	c.Path, c.Dir = d.String(MaxRemovalPath), cluster.Ino(d.Uvarint())
	kind := fsm.Kind(d.Uint8())
	if !slices.Contains(atPathKinds, kind) {
		d.FailUnknown()
		return
	}
	c.Command = encodedCommand{kind, bytes.Clone(d.Rest())}
}

func applyAtPath(tx *fsm.Tx, env *fsm.Envelope, c *AtPath, dst []byte) ([]byte, cluster.Errno) {
	if (View{Reader: tx}).DirAt(c.Path) != c.Dir {
		return dst, cluster.ESTALE
	}
	return commands[c.Command.Kind()].handler.apply(tx, env, c.Command.AppendTo(nil), dst)
}

// An innerCommand returns the command in the body of an IfUnchanged or an AtPath, or nil if the body is malformed.
type innerCommand func(body []byte) fsm.Body

var (
	inIfUnchanged innerCommand = func(body []byte) fsm.Body { return decodeBody[IfUnchanged](body).Command }
	inAtPath      innerCommand = func(body []byte) fsm.Body { return decodeBody[AtPath](body).Command }
)
