package backup

import (
	"bytes"
	"compress/flate"
	"context"
	"math/rand/v2"

	"golang.org/x/sync/errgroup"
)

const (
	segmentSize = 1 << 20
	maxUploads  = 4
)

// A draft is the saved state of an unfinished layer.
type draft struct {
	index
	Size  uint64   `json:"size"`
	After position `json:"after"` // the last key that was considered
}

// A layerWriter uploads records and their data in the background. Its draft may be saved
// only after flush or finish has succeeded.
type layerWriter struct {
	repo     *Repository
	manifest *manifest
	draft    *draft
	fanout   int // segments per index

	segment []byte
	last    position
	pack    []byte
	packID  objectID

	unflushed int // bytes of data since the last flush

	uploads *errgroup.Group
	ctx     context.Context // of uploads; ends at their first error
	keys    []string        // of uploads
}

func (w *layerWriter) newID() objectID { return objectID{w.manifest.Number, rand.Uint64()} }

func (w *layerWriter) upload(ctx context.Context, id objectID, body []byte, encode func(key string, body []byte) []byte) objectID {
	if w.uploads == nil {
		w.uploads, w.ctx = errgroup.WithContext(ctx)
		w.uploads.SetLimit(maxUploads)
	}
	ctx, key := w.ctx, id.key(w.manifest.Chain)
	data := encode(key, body)
	w.keys = append(w.keys, key)
	w.manifest.Sent += uint64(len(data))
	w.uploads.Go(func() error { return w.repo.put(ctx, key, data) })
	return id
}

// add appends a record, and moves the data that its pieces hold into a pack.
func (w *layerWriter) add(ctx context.Context, r *record) error {
	for i := range r.pieces {
		if p := &r.pieces[i]; p.data != nil {
			if len(w.pack) == 0 {
				w.packID = w.newID()
			}
			p.pack, p.packOff = w.packID, uint32(len(w.pack))
			w.pack = append(w.pack, p.data...)
			w.unflushed += len(p.data)
		}
	}
	if len(w.pack) >= packSize {
		w.endPack(ctx)
	}
	if w.segment, w.last.UpdateKey = appendRecord(w.segment, r), r.UpdateKey; len(w.segment) >= segmentSize {
		w.endSegment(ctx)
	}
	if w.uploads == nil {
		return nil
	}
	return context.Cause(w.ctx)
}

func (w *layerWriter) endPack(ctx context.Context) {
	if len(w.pack) > 0 {
		w.upload(ctx, w.packID, w.pack, encodePack)
		w.pack = w.pack[:0]
	}
}

func (w *layerWriter) endSegment(ctx context.Context) {
	if len(w.segment) == 0 {
		return
	}
	if len(w.draft.Segments) >= w.fanout {
		w.draft.index = index{Previous: w.upload(ctx, w.newID(), marshal(w.draft.index), wrap)}
	}
	var body bytes.Buffer
	z, _ := flate.NewWriter(&body, flate.BestSpeed) // neither this level nor a Buffer can fail
	_, _ = z.Write(w.segment)
	_ = z.Close()
	w.draft.Segments = append(w.draft.Segments, segment{w.upload(ctx, w.newID(), body.Bytes(), wrap), w.last})
	w.draft.Size += uint64(len(w.segment))
	w.segment = w.segment[:0]
}

// wait returns when no upload is in flight.
func (w *layerWriter) wait() (err error) {
	if w.uploads != nil {
		err, w.uploads = w.uploads.Wait(), nil
	}
	return err
}

// flush makes all records durable. It confirms their objects, because a directory may have
// been unmounted for a while.
func (w *layerWriter) flush(ctx context.Context) error {
	w.endPack(ctx)
	w.endSegment(ctx)
	keys := w.keys
	w.keys, w.unflushed = nil, 0
	if err := w.wait(); err != nil || w.repo.location.Remote != 0 {
		return err
	}
	return w.repo.checkSame(ctx, keys...)
}

// finish appends the layer to the manifest, unless it is empty, and resets the draft.
func (w *layerWriter) finish(ctx context.Context) error {
	if w.endSegment(ctx); w.draft.Size > 0 {
		w.manifest.Layers = append(w.manifest.Layers, layer{w.upload(ctx, w.newID(), marshal(w.draft.index), wrap), w.draft.Size})
	}
	*w.draft = draft{}
	return w.flush(ctx)
}
