package cluster

// An IdentityID numbers an identity: a virtual NFS server, which is a floating address or a
// node's own addresses. Numbers run from 1 to MaxIdentity and are never reused; 0 is no
// identity.
type IdentityID uint16

// MaxIdentity is the highest identity number.
const MaxIdentity IdentityID = 1<<identityBits - 1

// The widths of the upper fields of a clientid4, most significant first.
const (
	identityBits = 12
	epochBits    = 20
)

// MakeClientID returns a clientid4 (RFC 8881 §3.2). It consists of the issuing identity, the low
// 20 bits of its epoch, and a number that is unique in that epoch. Different servers of a
// cluster, and different incarnations of one, therefore issue different ids.
func MakeClientID(i IdentityID, epoch, n uint32) uint64 {
	return uint64(i&MaxIdentity)<<(32+epochBits) | uint64(epoch&(1<<epochBits-1))<<32 | uint64(n)
}

// ClientIdentity returns the identity that issued a clientid4.
func ClientIdentity(clientID uint64) IdentityID { return IdentityID(clientID >> (32 + epochBits)) }

// A ClientRecord is the stored state of an NFS client that lets another front-end take over its
// sessions. The front-end defines the format of Record.
type ClientRecord struct {
	ID     uint64 // clientid4
	Record []byte
}

// The client ids of NLM (NFSv3) lock holders. They belong to no identity, and have neither
// a ClientRecord nor a lease.
const (
	FirstNLMClient uint64 = 1 << 51
	LastNLMClient  uint64 = 1<<52 - 1
)

// IsNLMClient reports whether a client id is that of an NLM lock holder.
func IsNLMClient(id uint64) bool { return FirstNLMClient <= id && id <= LastNLMClient }
