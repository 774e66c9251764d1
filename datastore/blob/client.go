package blob

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A Client stores and reads blobs on local and remote stores. It is safe for concurrent use.
type Client struct {
	transport Transport
	local     *Server
}

// NewClient returns a client that calls the stores of local directly and all others over
// transport.
func NewClient(transport Transport, local *Server) *Client {
	return &Client{transport: transport, local: local}
}

// Local reports whether the store is on this node and its disk responds. Placement prefers such
// a store, and uses it whatever the cluster's view of it is.
func (c *Client) Local(id cluster.StoreID) bool {
	st := c.store(id)
	w, ok := st.(watched)
	return st != nil && (!ok || w.Unresponsive() == nil)
}

// Hosts reports whether the store is on this node, even if its disk does not respond.
func (c *Client) Hosts(id cluster.StoreID) bool { return c.store(id) != nil }

func (c *Client) store(id cluster.StoreID) Store {
	st, _ := c.local.Local(id)
	return st
}

// PutOptions describes how a blob is stored.
type PutOptions struct {
	Meta segment.Meta
	// Upkeep marks data that was already acknowledged or that a background job
	// moves. It may fill the store up to Marks.Upkeep instead of Marks.Data.
	Upkeep bool
}

// Put stores a blob durably in a store of the node at addr and returns the store's new usage.
// sums are the checksums of data. Repeating a put succeeds, but different content under the same
// key is ECONFLICT. A store above its watermark returns ENOSPC. Put does not retain data or
// sums.
func (c *Client) Put(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, o PutOptions, sums checksum.Sums, data [][]byte) (segment.Usage, error) {
	if st := c.store(id); st != nil {
		return c.local.put(ctx, st, key, o.Meta, sums, o.Upkeep, data...)
	}
	n := 0
	for _, p := range data {
		n += len(p)
	}
	h := putHead(id, key, o, uint32(n))
	h.setPutUser(ioqueue.UserOf(ctx))
	body := make([][]byte, 1, 1+len(data))
	body[0] = sums
	r, err := c.call(ctx, addr, key.Group, &h, append(body, data...)...)
	if err != nil {
		return segment.Usage{}, err
	}
	defer r.free()
	return parseUsage(r.Head)
}

// A Buf holds the bytes that Get returns.
type Buf struct {
	Bytes []byte
	// Sums are the verified checksums of the blocks that contain Bytes.
	Sums   checksum.Sums
	blocks segment.Blocks
	free   func()
}

// Release frees the memory of Bytes and Sums.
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

// Get reads n bytes of a blob at offset off, and verifies their checksums on this node. It
// returns EINVAL for a range outside the blob, ENOBLOB if the store lacks the blob, and ECORRUPT
// if the bytes were corrupted in the store or in transit.
func (c *Client) Get(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, off, n uint32) (*Buf, error) {
	if st := c.store(id); st != nil {
		b, err := st.Read(ctx, key, off, n)
		if err != nil {
			return nil, err
		}
		return &Buf{Bytes: b.Data[off-b.Off:][:n:n], Sums: b.Sums, blocks: b}, nil
	}
	for _, h := range getHeads(ioqueue.UserOf(ctx), id, key, off, n) {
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

// getHeads returns the two requests for a range of a blob. The second is sent if the first reply
// fails verification. It makes the store verify the data, because only the store can tell a
// corrupt copy from one that was moved during the read.
func getHeads(u ioqueue.User, id cluster.StoreID, key cluster.BlobKey, off, n uint32) [2]head {
	h := head{op: opGet, store: id, blob: key.Blob, shard: key.Shard, epoch: u.ID, off: off, n: n}
	if !u.Client {
		h.flags = getBackground
	}
	first := h
	first.flags |= getUnchecked
	return [2]head{first, h}
}

func damagedOnTheWay(addr string, id cluster.StoreID, key cluster.BlobKey) error {
	return fmt.Errorf("blob %v of disk %d at %s: %w", key.Blob, id, addr, cluster.ECORRUPT)
}

// GetInto is like Get, but reads into dst. It makes no copy if the range consists of whole
// blocks or ends with the blob. After an error, dst may contain any bytes.
//
// GetInto never writes to dst after it returns. A cancelled call may therefore block until a local
// store that hangs is found to be unresponsive.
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
	for _, h := range getHeads(ioqueue.UserOf(ctx), id, key, off, uint32(len(dst))) {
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

// rangeOf returns the range of the blob in a get's reply, and whether it is the expected one for
// n bytes at off.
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

// checkGet verifies a get's reply and returns the requested bytes and the checksums of their
// blocks.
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

// Delete deletes up to MaxDelete blobs of one group. Missing blobs are ignored.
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

// List returns up to n ≤ MaxList blobs of a group that follow the key after, in order. A shorter
// result ends the list.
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

func (c *Client) call(ctx context.Context, addr string, g cluster.GroupID, h *head, body ...[]byte) (Response, error) {
	if addr == "" {
		return Response{}, fmt.Errorf("disk %d has no address: %w", h.store, cluster.EAGAIN)
	}
	return c.transport.Call(ctx, addr, g, h.append(make([]byte, 0, headLen)), body...)
}

func (r *Response) free() {
	if r.Free != nil {
		r.Free()
	}
}
