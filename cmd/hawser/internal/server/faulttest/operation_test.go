package faulttest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"strconv"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/lin"
)

// An operation is an NFS request and its meaning in the models of package lin.
type operation struct {
	input   any // a lin.Block or a lin.Name
	changes bool
	send    func(context.Context) (output any, err error)
}

// filled returns size bytes that repeat a token.
func filled(t lin.Token, size int) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, uint64(t)), size/8)
}

// tokenOf is the inverse of filled.
func tokenOf(data []byte, size int) lin.Token {
	if len(data) != size || !bytes.Equal(data[8:], data[:size-8]) {
		return garbage
	}
	return lin.Token(binary.BigEndian.Uint64(data))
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
	file, size := target{fh: m.w.files[b.File]}, blockSizes[b.File]
	return operation{input: b, changes: true, send: func(ctx context.Context) (any, error) {
		return nil, errOf(m.calls.write(ctx, file, uint64(b.Block*size), filled(b.Token, size), proto.FileSync))
	}}
}

func (m *mount) readBlock(b lin.Block) operation {
	file, size := target{fh: m.w.files[b.File]}, blockSizes[b.File]
	return operation{input: b, send: func(ctx context.Context) (any, error) {
		data, err := m.calls.read(ctx, file, uint64(b.Block*size), size)
		return tokenOf(data, size), err
	}}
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
	return operation{input: n, changes: n.Op != lin.Lookup, send: func(ctx context.Context) (any, error) {
		link, err := m.calls.onName(ctx, m.w.dir, n, name(n.Name), name(n.To))
		refusal := proto.ErrNoent
		if n.Op == lin.Create {
			refusal = proto.ErrExist
		}
		if errors.Is(err, refusal) {
			return lin.Found{}, nil
		}
		if err != nil || n.Op != lin.Lookup {
			return lin.Found{OK: true}, err
		}
		token, err := strconv.ParseUint(link, 10, 64)
		return lin.Found{OK: true, Token: lin.Token(token)}, err
	}}
}
