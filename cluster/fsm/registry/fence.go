package registry

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

const fencePrefix = 'G'

// A DeferredFence lists the nodes whose writers a failover could not fence in a volume.
// Front-ends must not use the volume until they are fenced.
type DeferredFence struct {
	Volume  cluster.VolumeID
	Version uint64 // grows with every DeferFence of the volume
	Nodes   []cluster.NodeID
}

// A FencesChanged event reports a change of View.DeferredFences.
type FencesChanged struct{}

// DeferFence adds a node to a volume's DeferredFence. It fails with ENOENT if either is unknown.
type DeferFence struct {
	Volume cluster.VolumeID
	Node   cluster.NodeID
}

// Kind implements fsm.Body.
func (*DeferFence) Kind() fsm.Kind { return KindDeferFence }

// AppendTo implements fsm.Body.
func (c *DeferFence) AppendTo(dst []byte) []byte {
	return codec.AppendString(codec.AppendUint32(dst, uint32(c.Volume)), string(c.Node))
}

func (c *DeferFence) decode(d *codec.Dec) {
	c.Volume = cluster.VolumeID(d.Uint32())
	c.Node = cluster.NodeID(d.String(MaxNodeName))
}

func (c *DeferFence) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	v := View{tx}
	_, volume := v.Volume(c.Volume)
	if _, node := v.Node(c.Node); !node || !volume {
		return cluster.ENOENT, nil
	}
	f := v.DeferredFence(c.Volume)
	f.Version++
	if !slices.Contains(f.Nodes, c.Node) {
		f.Nodes = append(f.Nodes, c.Node)
	}
	putFence(tx, f)
	return cluster.OK, nil
}

// CompleteFence empties a volume's DeferredFence. It fails with ESTALE at another version.
type CompleteFence struct {
	Volume  cluster.VolumeID
	Version uint64
}

// Kind implements fsm.Body.
func (*CompleteFence) Kind() fsm.Kind { return KindCompleteFence }

// AppendTo implements fsm.Body.
func (c *CompleteFence) AppendTo(dst []byte) []byte {
	return codec.AppendUint64(codec.AppendUint32(dst, uint32(c.Volume)), c.Version)
}

func (c *CompleteFence) decode(d *codec.Dec) {
	c.Volume = cluster.VolumeID(d.Uint32())
	c.Version = d.Uint64()
}

func (c *CompleteFence) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	f := View{tx}.DeferredFence(c.Volume)
	if f.Version != c.Version {
		return cluster.ESTALE, nil
	}
	if len(f.Nodes) > 0 {
		f.Nodes = nil // the record stays, so that no version repeats
		putFence(tx, f)
	}
	return cluster.OK, nil
}

// DeferredFence returns a volume's deferred fence, which has no nodes if none is pending.
func (v View) DeferredFence(id cluster.VolumeID) DeferredFence {
	value, _ := v.Get(nil, fenceKey(id))
	if f, ok := decodeFence(value); ok {
		return f
	}
	return DeferredFence{Volume: id}
}

// DeferredFences returns the pending fences of the volumes that are not purged.
func (v View) DeferredFences() []DeferredFence {
	return slices.DeleteFunc(v.list(fencePrefix, decodeFence), func(f DeferredFence) bool {
		if len(f.Nodes) == 0 {
			return true
		}
		info, _ := v.Volume(f.Volume)
		return info.State == VolumePurged
	})
}

func fenceKey(id cluster.VolumeID) []byte { return codec.AppendUint32([]byte{fencePrefix}, uint32(id)) }

func putFence(tx *fsm.Tx, f DeferredFence) {
	value := codec.AppendUint32([]byte{recordFormat}, uint32(f.Volume))
	value = codec.AppendUint64(value, f.Version)
	value = codec.AppendUvarint(value, uint64(len(f.Nodes)))
	for _, node := range f.Nodes {
		value = codec.AppendString(value, string(node))
	}
	tx.Set(fenceKey(f.Volume), value)
	tx.Publish(FencesChanged{})
}

func decodeFence(value []byte) (f DeferredFence, ok bool) {
	d := codec.NewDec(value)
	if d.Uint8() != recordFormat {
		return f, false
	}
	f.Volume = cluster.VolumeID(d.Uint32())
	f.Version = d.Uint64()
	for range d.Count(1) {
		f.Nodes = append(f.Nodes, cluster.NodeID(d.String(MaxNodeName)))
	}
	return f, d.Done() == nil
}
