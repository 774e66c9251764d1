package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Kind returns KindListMigrants.
func (ListMigrants) Kind() fsm.Kind { return KindListMigrants }

// AppendTo appends the command's encoding to dst.
func (c ListMigrants) AppendTo(dst []byte) []byte {
	return appendMigrants(appendMigrants(dst, c.Add), c.Remove)
}

func (c *ListMigrants) decode(d *codec.Dec) {
	c.Add = decodeMigrants(d)
	c.Remove = decodeMigrants(d)
}

func appendMigrants(dst []byte, list []Migrant) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(list)))
	for _, m := range list {
		dst = codec.AppendUint64(codec.AppendUint64(dst, m.ID), m.Former)
	}
	return dst
}

func decodeMigrants(d *codec.Dec) (list []Migrant) {
	for range countIDPairs(d) {
		list = append(list, Migrant{ID: d.Uint64(), Former: d.Uint64()})
	}
	return list
}

// countIDPairs decodes the length of a list of at most MaxMigrants pairs of client ids.
func countIDPairs(d *codec.Dec) int {
	n := d.Count(2 * 8)
	if n > MaxMigrants {
		d.Fail()
		return 0
	}
	return n
}

// Kind returns KindTransferClients.
func (TransferClients) Kind() fsm.Kind { return KindTransferClients }

// AppendTo appends the command's encoding to dst.
func (c TransferClients) AppendTo(dst []byte) []byte {
	dst = appendUvarints(dst, uint64(c.Ino), uint64(len(c.Transfers)))
	for _, t := range c.Transfers {
		dst = codec.AppendUint64(codec.AppendUint64(dst, t.From), t.To)
	}
	return dst
}

func (c *TransferClients) decode(d *codec.Dec) {
	c.Ino = cluster.Ino(d.Uvarint())
	for range countIDPairs(d) {
		c.Transfers = append(c.Transfers, Transfer{From: d.Uint64(), To: d.Uint64()})
	}
}
