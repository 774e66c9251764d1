package blob

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A Client puts blobs to and gets them from stores, wherever they are.
// Its methods may be called concurrently.
type Client struct {
	transport Transport
	local     *Server
}

// NewClient returns a client that calls the stores of local directly (nil: it
// has none) and all others over transport.
func NewClient(transport Transport, local *Server) *Client {
	return &Client{transport: transport, local: local}
}

// Local reports whether the store is on this node.
func (c *Client) Local(id cluster.StoreID) bool {
	if c.local == nil {
		return false
	}
	_, ok := c.local.Local(id)
	return ok
}

func (c *Client) store(id cluster.StoreID) Store {
	if c.local == nil {
		return nil
	}
	st, _ := c.local.Local(id)
	return st
}

// Put stores a blob durably in a store of the node at addr and returns how full
// the store is then. sums are the checksums of data. The same blob again
// succeeds; another content under its key is ECONFLICT. Neither data nor sums
// are referred to any more after Put has returned. A store beyond its server's
// mark is ENOSPC.
func (c *Client) Put(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, meta segment.Meta, sums checksum.Sums, data [][]byte) (segment.Usage, error) {
	return c.PutWith(ctx, addr, id, key, PutOptions{Meta: meta, Upkeep: IsUpkeep(ctx)}, sums, data)
}

// PutOptions describes how a blob is stored.
type PutOptions struct {
	Meta segment.Meta
	// Upkeep marks data that was already acknowledged or that a background job
	// moves. It may fill the store up to Marks.Upkeep instead of Marks.Data.
	Upkeep bool
}

// PutWith is Put with options.
func (c *Client) PutWith(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, o PutOptions, sums checksum.Sums, data [][]byte) (segment.Usage, error) {
	if st := c.store(id); st != nil {
		return c.local.put(ctx, st, key, o.Meta, sums, o.Upkeep, data...)
	}
	n := 0
	for _, p := range data {
		n += len(p)
	}
	h := putHead(id, key, o, uint32(n))
	body := make([][]byte, 1, 1+len(data))
	body[0] = sums
	r, err := c.call(ctx, addr, key.Group, &h, append(body, data...)...)
	if err != nil {
		return segment.Usage{}, err
	}
	defer r.free()
	return parseUsage(r.Head)
}

// A Buf is the bytes that Get returns.
type Buf struct {
	Bytes []byte
	// Sums are the checksums by which the blocks that hold Bytes were checked.
	Sums   checksum.Sums
	blocks segment.Blocks
	free   func()
}

// Release gives the memory of Bytes and Sums back.
func (b *Buf) Release() {
	if b == nil {
		return
	}
	b.blocks.Release()
	if f := b.free; f != nil {
		b.free = nil
		f()
	}
	b.Bytes, b.Sums = nil, nil
}

// Get reads n bytes from off on of a blob. Every byte was checked against its
// checksum on this node. A range that is not within the blob is EINVAL; ENOBLOB
// and ECORRUPT are the store's, or ECORRUPT says that the bytes were damaged on
// the way.
func (c *Client) Get(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, off, n uint32) (*Buf, error) {
	if st := c.store(id); st != nil {
		b, err := st.Read(ctx, key, off, n)
		if err != nil {
			return nil, err
		}
		return &Buf{Bytes: b.Data[off-b.Off:][:n:n], Sums: b.Sums, blocks: b}, nil
	}
	for _, h := range getHeads(id, key, off, n) {
		r, err := c.call(ctx, addr, key.Group, &h)
		if err != nil {
			return nil, err
		}
		if data, sums, ok := checkGet(&r, off, n); ok {
			return &Buf{Bytes: data, Sums: sums, free: r.Free}, nil
		}
		r.free()
	}
	return nil, damagedOnTheWay(addr, id, key)
}

// getHeads returns the requests for a part of a blob, the second one for when what
// came is wrong: then the store looks at it, which knows whether its copy is damaged or was
// moved meanwhile.
func getHeads(id cluster.StoreID, key cluster.BlobKey, off, n uint32) [2]head {
	h := head{op: opGet, store: id, blob: key.Blob, shard: key.Shard, off: off, n: n}
	first := h
	first.flags = getUnchecked
	return [2]head{first, h}
}

func damagedOnTheWay(addr string, id cluster.StoreID, key cluster.BlobKey) error {
	return fmt.Errorf("blob %v of store %d at %s: %w", key.Blob, id, addr, cluster.ECORRUPT)
}

// GetInto is Get into dst. Where the bytes that were asked for are whole blocks,
// or end with the blob, they are read from the connection or disk to there. If an error is
// returned, dst may have any bytes. It is not written to after GetInto has returned,
// so that a cancelled GetInto may have to wait for a moment, and for a store of this
// node as long as that hangs.
//
// Errors: as Get.
func (c *Client) GetInto(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, off uint32, dst []byte) error {
	if st, ok := c.store(id).(directReader); ok {
		return st.ReadInto(ctx, key, off, dst)
	}
	f, ok := c.transport.(Filler)
	if !ok || off%checksum.Block != 0 || addr == "" || c.store(id) != nil {
		b, err := c.Get(ctx, addr, id, key, off, uint32(len(dst)))
		if err != nil {
			return err
		}
		defer b.Release()
		copy(dst, b.Bytes)
		return nil
	}
	for _, h := range getHeads(id, key, off, uint32(len(dst))) {
		r, filled, err := f.CallInto(ctx, addr, key.Group, h.append(make([]byte, 0, headLen)), checksum.Size(len(dst)), dst)
		if err != nil {
			return err
		}
		if filled {
			ok = checkFilled(&r, off, dst)
		} else {
			var data []byte
			data, _, ok = checkGet(&r, off, uint32(len(dst)))
			copy(dst, data)
		}
		r.free()
		if ok {
			return nil
		}
	}
	return damagedOnTheWay(addr, id, key)
}

// rangeOf returns which bytes of the blob a get's reply has, and whether it is one
// that has the n bytes from off on.
func rangeOf(r *Response, off, n uint32) (start, end int, ok bool) {
	if len(r.Head) != 8 {
		return 0, 0, false
	}
	start = int(binary.BigEndian.Uint32(r.Head))
	length := int(binary.BigEndian.Uint32(r.Head[4:]))
	first := int(off) / checksum.Block * checksum.Block
	end = min(length, (int(off)+int(n)+checksum.Block-1)/checksum.Block*checksum.Block)
	return start, end, start == first && int(off)+int(n) <= length && end > start
}

// checkGet verifies a get's reply and returns the bytes that were asked for, and the
// checksums of their blocks.
func checkGet(r *Response, off, n uint32) (data []byte, sums checksum.Sums, ok bool) {
	start, end, ok := rangeOf(r, off, n)
	if !ok {
		return nil, nil, false
	}
	k := checksum.Size(end - start)
	if len(r.Body) != k+end-start {
		return nil, nil, false
	}
	sums, data = checksum.Sums(r.Body[:k]), r.Body[k:]
	if sums.Verify(data) >= 0 {
		return nil, nil, false
	}
	return data[int(off)-start:][:n:n], sums, true
}

// checkFilled verifies a get's reply whose bytes are in dst.
func checkFilled(r *Response, off uint32, dst []byte) bool {
	start, end, ok := rangeOf(r, off, uint32(len(dst)))
	return ok && start == int(off) && end == int(off)+len(dst) && checksum.Sums(r.Body).Verify(dst) < 0
}

// Delete deletes blobs of one group, at most MaxDelete. One that is not there
// is no error.
func (c *Client) Delete(ctx context.Context, addr string, id cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error {
	if len(keys) > MaxDelete {
		return cluster.EINVAL
	}
	if st := c.store(id); st != nil {
		return st.Delete(ctx, keys)
	}
	body := make([]byte, 0, len(keys)*keyLen)
	for _, k := range keys {
		if k.Group != g {
			return cluster.EINVAL
		}
		body = appendKey(body, k)
	}
	r, err := c.call(ctx, addr, g, &head{op: opDelete, store: id, n: uint32(len(keys))}, body)
	if err != nil {
		return err
	}
	r.free()
	return nil
}

// List returns up to n ≤ MaxList blobs of a group after the key after, in
// order. Fewer than n says that there are no more.
func (c *Client) List(ctx context.Context, addr string, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]segment.Info, error) {
	if n <= 0 || n > MaxList {
		return nil, cluster.EINVAL
	}
	if st := c.store(id); st != nil {
		return st.List(g, after, n)
	}
	r, err := c.call(ctx, addr, g, &head{op: opList, store: id, blob: after.Blob, shard: after.Shard, n: uint32(n)})
	if err != nil {
		return nil, err
	}
	defer r.free()
	if len(r.Body)%infoLen != 0 || len(r.Body) > n*infoLen {
		return nil, cluster.ECORRUPT
	}
	infos := make([]segment.Info, len(r.Body)/infoLen)
	for i := range infos {
		infos[i] = parseInfo(r.Body[i*infoLen:], g)
	}
	return infos, nil
}

// Stat describes a blob, or fails with ENOBLOB.
func (c *Client) Stat(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey) (segment.Info, error) {
	if st := c.store(id); st != nil {
		return st.Stat(key)
	}
	r, err := c.call(ctx, addr, key.Group, &head{op: opStat, store: id, blob: key.Blob, shard: key.Shard})
	if err != nil {
		return segment.Info{}, err
	}
	defer r.free()
	if len(r.Head) != infoLen {
		return segment.Info{}, cluster.ECORRUPT
	}
	return parseInfo(r.Head, key.Group), nil
}

// Usage returns how full a store is, or EDISK if it is out of service.
func (c *Client) Usage(ctx context.Context, addr string, id cluster.StoreID) (segment.Usage, error) {
	if st := c.store(id); st != nil {
		if st.Failed() != nil {
			return segment.Usage{}, cluster.EDISK
		}
		return st.Usage(), nil
	}
	r, err := c.call(ctx, addr, cluster.ClusterGroup, &head{op: opUsage, store: id})
	if err != nil {
		return segment.Usage{}, err
	}
	defer r.free()
	return parseUsage(r.Head)
}

func (c *Client) call(ctx context.Context, addr string, g cluster.GroupID, h *head, body ...[]byte) (Response, error) {
	if c.transport == nil || addr == "" {
		return Response{}, fmt.Errorf("store %d has no address: %w", h.store, cluster.EAGAIN)
	}
	return c.transport.Call(ctx, addr, g, h.append(make([]byte, 0, headLen)), body...)
}

func (r *Response) free() {
	if r.Free != nil {
		r.Free()
	}
}
