package vfs

import (
	"context"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// wholeObject reports whether a blob is known to be all of an imported object. It is then
// always fetched whole, because only that can be verified against its ETag.
func wholeObject(o *volume.Object) bool {
	return o.Imported() && o.Offset == 0 && o.Len < cluster.MaxBlob
}

// readObject fills dst from offset off of a remote blob. Concurrent reads of parts of a
// whole object share one request.
func (m *mount) readObject(ctx context.Context, o *volume.Object, off uint32, dst []byte) error {
	if !wholeObject(o) || len(dst) == int(o.Len) {
		return m.sys.cfg.Objects.ReadObject(ctx, o, off, dst)
	}
	key := fmt.Sprintf("%q %q %d %v %v", o.Key, o.ETag, o.Len, o.Sums, o.Corrupt) // another import may be unverified
	data, err, _ := m.sys.gate(o.Remote).whole.Do(key, func() (any, error) {
		data := make([]byte, o.Len)
		return data, m.sys.cfg.Objects.ReadObject(ctx, o, 0, data)
	})
	copy(dst, data.([]byte)[off:])
	return err
}
