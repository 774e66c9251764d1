package registry

import (
	"bytes"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

var keyTrust = []byte{'K'}

// maxTrustField bounds a key or certificate, in bytes.
const maxTrustField = 4096

// SetTrust replaces the trust record. It fails with ESTALE
// unless the current version is Previous, and with EINVAL if it would not raise the
// version or would lower the TLS mode.
type SetTrust struct {
	Previous uint64
	Trust    cluster.Trust
}

// Kind implements fsm.Body.
func (*SetTrust) Kind() fsm.Kind { return KindSetTrust }

// AppendTo implements fsm.Body.
func (c *SetTrust) AppendTo(dst []byte) []byte {
	return appendTrust(codec.AppendUvarint(dst, c.Previous), &c.Trust)
}

func (c *SetTrust) decode(d *codec.Dec) {
	c.Previous = d.Uvarint()
	c.Trust = readTrust(d)
}

func (c *SetTrust) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	switch old := (View{tx}).Trust(); {
	case old.Version != c.Previous:
		return cluster.ESTALE, nil
	case c.Trust.Version <= old.Version || c.Trust.Mode < old.Mode:
		return cluster.EINVAL, nil
	}
	tx.Set(keyTrust, appendTrust([]byte{recordFormat}, &c.Trust))
	return cluster.OK, nil
}

// Trust returns a copy of the trust record, which is zero in an open cluster. A
// cluster that is created secure has the record before its first volume.
func (v View) Trust() cluster.Trust {
	value, ok := v.Get(nil, keyTrust)
	if !ok {
		return cluster.Trust{}
	}
	d := codec.NewDec(value)
	d.Uint8() // recordFormat
	return readTrust(&d)
}

func appendTrust(dst []byte, t *cluster.Trust) []byte {
	dst = codec.AppendUvarint(dst, t.Version)
	dst = codec.AppendUint8(dst, uint8(t.Mode))
	dst = codec.AppendBool(dst, t.CreatedSecure)
	dst = codec.AppendBytes(dst, t.CA)
	dst = codec.AppendString(dst, t.TokenSalt)
	dst = codec.AppendUvarint(dst, uint64(len(t.Nodes)))
	for _, n := range t.Nodes {
		dst = codec.AppendString(dst, string(n.ID))
		dst = codec.AppendString(dst, n.Incarnation)
		dst = codec.AppendBytes(dst, n.Key)
		dst = codec.AppendBytes(dst, n.WrappedCA)
	}
	if t.Rotation == cluster.NotRotating {
		return dst
	}
	dst = codec.AppendBytes(codec.AppendUint8(dst, uint8(t.Rotation)), t.OtherCA)
	for _, n := range t.Nodes {
		dst = codec.AppendBytes(codec.AppendBytes(dst, n.OtherKey), n.OtherWrappedCA)
	}
	return dst
}

func readTrust(d *codec.Dec) (t cluster.Trust) {
	t.Version = d.Uvarint()
	if t.Mode = cluster.TLSMode(d.Uint8()); t.Mode > cluster.TLSRequired {
		d.FailUnknown()
	}
	t.CreatedSecure = d.Bool()
	t.CA = bytes.Clone(d.Bytes(maxTrustField))
	t.TokenSalt = d.String(maxTrustField)
	for range d.Count(4) {
		t.Nodes = append(t.Nodes, cluster.TrustedNode{
			ID: cluster.NodeID(d.String(MaxNodeName)), Incarnation: d.String(maxTrustField),
			Key: bytes.Clone(d.Bytes(maxTrustField)), WrappedCA: bytes.Clone(d.Bytes(maxTrustField)),
		})
	}
	if d.Len() == 0 {
		return t
	}
	if t.Rotation = cluster.Rotation(d.Uint8()); t.Rotation != cluster.RotationAnnounced && t.Rotation != cluster.RotationSwitched {
		d.FailUnknown()
	}
	t.OtherCA = bytes.Clone(d.Bytes(maxTrustField))
	for i := range t.Nodes {
		t.Nodes[i].OtherKey, t.Nodes[i].OtherWrappedCA = bytes.Clone(d.Bytes(maxTrustField)), bytes.Clone(d.Bytes(maxTrustField))
	}
	return t
}
