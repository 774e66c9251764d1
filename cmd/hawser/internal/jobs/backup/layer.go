package backup

import (
	"bytes"
	"compress/flate"
	"context"
	"io"
	"slices"

	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A layer is a sorted run of records.
type layer struct {
	Index objectID `json:"index"` // the last one
	Size  uint64   `json:"size"`  // of the records, before compression
}

// An index lists the segments that follow those of the previous index.
type index struct {
	Previous objectID  `json:"previous,omitzero"`
	Segments []segment `json:"segments"`
}

type segment struct {
	ID   objectID `json:"id"`
	Last position `json:"last"`
}

// segments returns a layer's segments in order, and its indexes.
func (b bucket) segments(ctx context.Context, chain uint64, l layer) (list []segment, indexes []objectID, _ error) {
	for id := l.Index; id != (objectID{}); {
		x, err := b.getJSON[index](ctx, id.key(chain))
		if err != nil {
			return nil, nil, err
		}
		if len(x.Segments) == 0 || len(list) > 0 && x.Segments[0].Last.Compare(list[len(list)-1].Last.UpdateKey) >= 0 {
			return nil, nil, b.damaged(id.key(chain), "malformed")
		}
		slices.Reverse(x.Segments)
		list, indexes, id = append(list, x.Segments...), append(indexes, id), x.Previous
	}
	slices.Reverse(list)
	return list, indexes, nil
}

// records merges layers, starting after a position. It holds one segment of each.
func (b bucket) records(ctx context.Context, chain uint64, layers []layer, after position) records {
	var streams []records
	for _, l := range layers {
		streams = append(streams, func(yield func(*record, error) bool) {
			if err := b.readLayer(ctx, chain, l, after, yield); err != nil {
				yield(nil, err)
			}
		})
	}
	return merge(streams...)
}

func (b bucket) readLayer(ctx context.Context, chain uint64, l layer, after position, yield func(*record, error) bool) error {
	list, _, err := b.segments(ctx, chain, l)
	if err != nil {
		return err
	}
	var last position
	for _, s := range list {
		if s.Last.Compare(after.UpdateKey) <= 0 {
			continue
		}
		body, err := b.get(ctx, s.ID.key(chain))
		if err != nil {
			return err
		}
		body, err = io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(body)), maxObject))
		for d := codec.NewDec(body); d.Len() > 0 || last != s.Last; {
			r := decodeRecord(&d)
			if err != nil || d.Err() != nil || r.Compare(last.UpdateKey) <= 0 {
				return b.damaged(s.ID.key(chain), "malformed")
			}
			if last.UpdateKey = r.UpdateKey; r.Compare(after.UpdateKey) > 0 && !yield(r, nil) {
				return nil
			}
		}
	}
	return nil
}

// mergeFrom returns the lowest layer that is no larger than those above it together, or -1.
func mergeFrom(layers []layer) int {
	from, above := -1, uint64(0)
	for i, l := range slices.Backward(layers) {
		if l.Size <= above {
			from = i
		}
		above += l.Size
	}
	return from
}
