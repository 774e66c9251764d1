package registry

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A View reads the registry through a Reader. Most calls decode records, so a caller on a hot
// path should cache what it needs and listen to the events.
type View struct{ fsm.Reader }

// Cluster returns the cluster's identity, once InitCluster has been applied.
func (v View) Cluster() (Cluster, bool) {
	h, ok := loadHead(v.Reader)
	return h.Cluster, ok
}

// Lead returns the nonce of the last TakeLead. ok is false until InitCluster has been applied.
func (v View) Lead() (nonce uint64, ok bool) {
	h, ok := loadHead(v.Reader)
	return h.lead, ok
}

// Revision returns the revision of the nodes, their maintenances, and the stores, volumes and identities.
// Client records do not affect it.
func (v View) Revision() fsm.Revision { return fsm.RevisionOf(v.Reader, "NmSVI") }

// Node returns a node, even a removed one.
func (v View) Node(id cluster.NodeID) (Node, bool) {
	return load(v.Reader, nodeKey(id), decodeNode)
}

// Nodes returns all nodes by name, including the removed ones.
func (v View) Nodes() []Node {
	return v.cachedList('N', decodeNode)
}

// Store returns a store.
func (v View) Store(id cluster.StoreID) (Store, bool) {
	return load(v.Reader, storeKey(id), decodeStore)
}

// StoreByUUID returns the store that has the UUID.
func (v View) StoreByUUID(id UUID) (Store, bool) {
	value, ok := v.Get(nil, uuidKey(&id))
	if !ok || len(value) != 4 {
		return Store{}, false
	}
	return v.Store(cluster.StoreID(binary.BigEndian.Uint32(value)))
}

// Stores returns all stores by number.
func (v View) Stores() []Store {
	return v.cachedList('S', decodeStore)
}

// Volume returns a volume, even a deleted or purged one.
func (v View) Volume(id cluster.VolumeID) (Volume, bool) {
	return load(v.Reader, volumeKey(id), decodeVolume)
}

// VolumeTitle returns the Title of a volume. It usually decodes no record.
func (v View) VolumeTitle(id cluster.VolumeID) (title string, ok bool) {
	all := v.sharedList('V', decodeVolume)
	i := sort.Search(len(all), func(i int) bool { return all[i].ID >= id })
	if i == len(all) || all[i].ID != id {
		return "", false
	}
	return all[i].Title(), true
}

// VolumeByName returns the live volume that has the name.
func (v View) VolumeByName(name string) (Volume, bool) {
	value, ok := v.Get(nil, nameKey(name))
	if !ok || len(value) != 4 {
		return Volume{}, false
	}
	return v.Volume(cluster.VolumeID(binary.BigEndian.Uint32(value)))
}

// Volumes returns all volumes by id, including the deleted and purged ones.
func (v View) Volumes() []Volume {
	return v.cachedList('V', decodeVolume)
}

// Kept returns the volumes that have a group and data, by number: the live and the
// deleted ones.
func (v View) Kept() []Volume {
	return slices.DeleteFunc(v.Volumes(), func(x Volume) bool { return x.State == VolumePurged })
}

// Identity returns an identity.
func (v View) Identity(id cluster.IdentityID) (Identity, bool) {
	return load(v.Reader, identityKey(id), decodeIdentity)
}

// OwnIdentity returns the identity of a node's own addresses.
func (v View) OwnIdentity(node cluster.NodeID) (Identity, bool) {
	value, ok := v.Get(nil, ownKey(node))
	if !ok || len(value) != 2 {
		return Identity{}, false
	}
	return v.Identity(cluster.IdentityID(binary.BigEndian.Uint16(value)))
}

// Identities returns all identities by number.
func (v View) Identities() []Identity {
	return v.cachedList('I', decodeIdentity)
}

// Clients returns the client records of an identity, by id.
func (v View) Clients(id cluster.IdentityID) []ClientRecord {
	var records []ClientRecord
	prefix := clientPrefix(id)
	v.Ascend(prefix, codec.AppendUpper(nil, prefix), func(key, value []byte) bool {
		if len(key) == len(prefix)+8 && len(value) > 0 {
			records = append(records, ClientRecord{ID: binary.BigEndian.Uint64(key[len(prefix):]), Record: bytes.Clone(value[1:])})
		}
		return true
	})
	return records
}

// Client returns the record of a client, whichever identity serves it.
func (v View) Client(client uint64) (ClientRecord, bool) {
	if value, _ := v.Get(nil, clientKey(cluster.ClientIdentity(client), client)); len(value) > 0 {
		return ClientRecord{ID: client, Record: value[1:]}, true
	}
	return ClientRecord{}, false
}

// HasClients reports whether an identity has client records.
func (v View) HasClients(id cluster.IdentityID) bool { return v.ClientCount(id) > 0 }

// ClientCount returns how many client records an identity has.
func (v View) ClientCount(id cluster.IdentityID) int { return int(loadCount(v.Reader, id).records) }

func (v View) list[T any](prefix byte, decode func([]byte) (T, bool)) []T {
	var all []T
	v.Ascend([]byte{prefix}, []byte{prefix + 1}, func(_, value []byte) bool {
		if t, ok := decode(value); ok {
			all = append(all, t)
		}
		return true
	})
	return all
}

// cachedList is list for the records that every node reads several times a second. It decodes them
// once for each change. The caller may modify the result, but not the slices within its records.
func (v View) cachedList[T any](prefix byte, decode func([]byte) (T, bool)) []T {
	return slices.Clone(v.sharedList(prefix, decode))
}

// sharedList is cachedList without the copy. The caller must not modify the result.
func (v View) sharedList[T any](prefix byte, decode func([]byte) (T, bool)) []T {
	return fsm.DeriveFrom(v.Reader, prefix, func() []T { return v.list(prefix, decode) })
}

// load returns the record under a key, if it exists and is well-formed.
func load[T any](r fsm.Reader, key []byte, decode func([]byte) (T, bool)) (record T, ok bool) {
	if value, ok := r.Get(nil, key); ok {
		return decode(value)
	}
	return record, false
}
