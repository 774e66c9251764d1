package faulttest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/lin"
)

// An operation is an NFS request and its meaning in the models of package lin.
type operation struct {
	input   any // a lin.Block or a lin.Name
	changes bool
	request *client.Compound
	result  func(*client.Results) (output any, err error)
	inDoubt bool // the history has an attempt of it with an unknown outcome
}

// garbage is the token of a block that nobody wrote. No history with it is linearizable.
const garbage lin.Token = math.MaxUint64

// next returns the mount's i-th operation. Every five of them use the Raft log, write to
// the stores and read, so a mount cannot make progress while any of these fails.
func (m *mount) next(i int) operation {
	shared := lin.Block{File: m.rng.IntN(journal), Block: m.rng.IntN(sharedBlocks)}
	switch i % 5 {
	case 0:
		return m.writeBlock(lin.Block{File: journal, Block: int(m.w.entries.Add(1))})
	case 1:
		return m.writeBlock(shared)
	case 2:
		return m.readBlock(shared)
	case 3: // a name of its own, which fails if it executes twice
		token := m.w.tokens.Add(1)
		return m.nameOperation(lin.Name{Op: lin.Create, Dir: int(token), New: lin.Token(token)})
	}
	n := lin.Name{Name: m.rng.IntN(lin.Names), Op: []string{lin.Create, lin.Lookup, lin.Remove, lin.Rename}[m.rng.IntN(4)]}
	n.To, n.New = (n.Name+1+m.rng.IntN(lin.Names-1))%lin.Names, lin.Token(m.w.tokens.Add(1))
	return m.nameOperation(n)
}

func (m *mount) writeBlock(b lin.Block) operation {
	b.Write, b.Token = true, lin.Token(m.w.tokens.Add(1))
	size := blockSizes[b.File]
	data := bytes.Repeat(binary.BigEndian.AppendUint64(nil, uint64(b.Token)), size/8)
	return operation{
		input: b, changes: true,
		request: client.NewCompound().PutFH(m.w.files[b.File]).Write(client.Stateid{}, uint64(b.Block*size), data, proto.FileSync),
		result: func(r *client.Results) (any, error) {
			d, err := r.OK(proto.OpPutfh, proto.OpWrite)
			if err != nil {
				return nil, err
			}
			if n := d.Uint32(); int(n) != size {
				return nil, fmt.Errorf("only %d bytes were written", n)
			}
			return nil, nil
		},
	}
}

func (m *mount) readBlock(b lin.Block) operation {
	size := blockSizes[b.File]
	return operation{
		input:   b,
		request: client.NewCompound().PutFH(m.w.files[b.File]).Read(client.Stateid{}, uint64(b.Block*size), size),
		result: func(r *client.Results) (any, error) {
			d, err := r.OK(proto.OpPutfh, proto.OpRead)
			if err != nil {
				return nil, err
			}
			d.Bool() // end of file
			p := d.Opaque(size)
			if len(p) != size || !bytes.Equal(p[8:], p[:size-8]) {
				return garbage, nil
			}
			return lin.Token(binary.BigEndian.Uint64(p)), nil
		},
	}
}

// uniqueName begins each name that is created once and never changed.
const uniqueName = "unique"

// nameOperation works on symbolic links, whose targets are tokens. They are all in one
// directory. Dir 0 of the model has the shared names, and every other has one unique name.
func (m *mount) nameOperation(n lin.Name) operation {
	name := func(i int) string {
		if n.Dir != 0 {
			return uniqueName + strconv.Itoa(n.Dir)
		}
		return "shared" + strconv.Itoa(i)
	}
	op := operation{input: n, changes: n.Op != lin.Lookup, request: client.NewCompound().PutFH(m.w.dir)}
	switch n.Op {
	case lin.Create:
		op.request.Create(name(n.Name), proto.TypeLnk, strconv.FormatUint(uint64(n.New), 10), 0, 0, &client.SetAttr{})
		op.result = succeedsUnless(proto.ErrExist, proto.OpPutfh, proto.OpCreate)
	case lin.Remove:
		op.request.Remove(name(n.Name))
		op.result = succeedsUnless(proto.ErrNoent, proto.OpPutfh, proto.OpRemove)
	case lin.Rename:
		op.request.Plain(proto.OpSavefh).Rename(name(n.Name), name(n.To))
		op.result = succeedsUnless(proto.ErrNoent, proto.OpPutfh, proto.OpSavefh, proto.OpRename)
	case lin.Lookup:
		op.request.Lookup(name(n.Name)).Plain(proto.OpReadlink)
		op.result = linkTarget
	}
	return op
}

// succeedsUnless decodes the result of a change to a name, for which refusal is a valid answer.
func succeedsUnless(refusal proto.Status, ops ...proto.Op) func(*client.Results) (any, error) {
	return func(r *client.Results) (any, error) {
		_, err := r.OK(ops...)
		if errors.Is(err, refusal) {
			return lin.Found{}, nil
		}
		return lin.Found{OK: true}, err
	}
}

func linkTarget(r *client.Results) (any, error) {
	d, err := r.OK(proto.OpPutfh, proto.OpLookup, proto.OpReadlink)
	if errors.Is(err, proto.ErrNoent) {
		return lin.Found{}, nil
	}
	if err != nil {
		return nil, err
	}
	token, err := strconv.ParseUint(d.String(100), 10, 64)
	return lin.Found{OK: true, Token: lin.Token(token)}, err
}
