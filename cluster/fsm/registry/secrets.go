package registry

import (
	"bytes"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The limits of the Secrets record, in bytes.
const (
	MaxSecretsBytes = 512 << 10
	MaxKeyName      = 63
)

var keySecrets = []byte{'Z'}

// Secrets holds the remotes' credentials and the encryption keys. They are encrypted with a
// record key, which is new in each version and is stored encrypted for each node's own key.
// The zero value means that the cluster has never stored a secret in this form.
type Secrets struct {
	Version uint64 // rises with every change
	// ClearBefore, unless it is 0, is a log index. Earlier entries and versions of the state may
	// hold credentials in clear.
	ClearBefore uint64
	Holders     []SecretHolder
	Items       []Secret
}

// A SecretHolder is a node that can decrypt the secrets.
type SecretHolder struct {
	Node        cluster.NodeID
	Incarnation UUID
	Key         []byte // the node's public key
	Wrapped     []byte // the record key, encrypted for Key
}

// A SecretID names either the credentials of a remote or an encryption key.
type SecretID struct {
	Remote cluster.RemoteID
	Key    cluster.KeyID
}

// A Secret is one encrypted value.
type Secret struct {
	SecretID
	Name string // of an encryption key
	// Sealed is empty if the value is lost, because no node that could decrypt it remained.
	Sealed []byte
}

// SetSecrets replaces the secrets and, unless Remote.ID is 0, applies a PutRemote together with
// that. It fails with ESTALE unless the secrets have the version Previous and the trust record,
// from which the holders' keys come, has TrustVersion.
type SetSecrets struct {
	Previous, TrustVersion uint64
	Holders                []SecretHolder
	Items                  []Secret
	Remote                 Remote
}

// Kind implements fsm.Body.
func (*SetSecrets) Kind() fsm.Kind { return KindSetSecrets }

// AppendTo implements fsm.Body.
func (c *SetSecrets) AppendTo(dst []byte) []byte {
	dst = appendSecrets(codec.AppendUvarint(codec.AppendUvarint(dst, c.Previous), c.TrustVersion), c.Holders, c.Items)
	if c.Remote.ID == 0 {
		return dst
	}
	return (&PutRemote{c.Remote}).AppendTo(dst)
}

func (c *SetSecrets) decode(d *codec.Dec) {
	c.Previous, c.TrustVersion = d.Uvarint(), d.Uvarint()
	if c.Holders, c.Items = readSecrets(d); d.Len() > 0 {
		var put PutRemote
		put.decode(d)
		c.Remote = put.Remote
	}
}

func (c *SetSecrets) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	v := View{tx}
	old := v.Secrets()
	if old.Version != c.Previous || v.Trust().Version != c.TrustVersion {
		return cluster.ESTALE, nil
	}
	_, hadRemotes := v.Remote(1)
	replaced, _ := v.Remote(c.Remote.ID)
	clearBefore := old.ClearBefore
	if old.Version == 0 && hadRemotes || replaced.Keys != (RemoteKeys{}) {
		clearBefore = tx.Index()
	}
	record := appendSecrets(codec.AppendUvarint(codec.AppendUvarint([]byte{recordFormat}, old.Version+1), clearBefore), c.Holders, c.Items)
	if len(record) > MaxSecretsBytes {
		return cluster.ENOSPC, nil
	}
	if c.Remote.ID != 0 {
		if e, _ := (&PutRemote{c.Remote}).run(tx, h); e != cluster.OK {
			return e, nil
		}
	}
	tx.Set(keySecrets, record)
	return cluster.OK, nil
}

// Secrets returns a copy of the record.
func (v View) Secrets() (s Secrets) {
	value, ok := v.Get(nil, keySecrets)
	if !ok {
		return s
	}
	d := codec.NewDec(value)
	d.Uint8() // recordFormat
	s.Version, s.ClearBefore = d.Uvarint(), d.Uvarint()
	s.Holders, s.Items = readSecrets(&d)
	return s
}

func appendSecrets(dst []byte, holders []SecretHolder, items []Secret) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(holders)))
	for _, h := range holders {
		dst = append(codec.AppendString(dst, string(h.Node)), h.Incarnation[:]...)
		dst = codec.AppendBytes(codec.AppendBytes(dst, h.Key), h.Wrapped)
	}
	dst = codec.AppendUvarint(dst, uint64(len(items)))
	for _, s := range items {
		dst = codec.AppendUint64(codec.AppendUvarint(dst, uint64(s.Remote)), uint64(s.Key))
		dst = codec.AppendBytes(codec.AppendString(dst, s.Name), s.Sealed)
	}
	return dst
}

func readSecrets(d *codec.Dec) (holders []SecretHolder, items []Secret) {
	for range d.Count(len(UUID{})) {
		h := SecretHolder{Node: cluster.NodeID(d.String(MaxNodeName))}
		copy(h.Incarnation[:], d.Fixed(len(h.Incarnation)))
		h.Key, h.Wrapped = bytes.Clone(d.Bytes(maxTrustField)), bytes.Clone(d.Bytes(maxTrustField))
		holders = append(holders, h)
	}
	for range d.Count(8) {
		id := SecretID{cluster.RemoteID(d.Uvarint32()), cluster.KeyID(d.Uint64())}
		items = append(items, Secret{id, d.String(MaxKeyName), bytes.Clone(d.Bytes(MaxSecretsBytes))})
	}
	return holders, items
}
