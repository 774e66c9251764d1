package registry

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The limits of remotes.
const (
	MaxRemotes     = 1024      // including removed ones
	MaxRemoteName  = 63        // bytes
	MaxRemoteBytes = 256 << 10 // of a record, which is mostly its CA certificates
)

const remotePrefix = 'R'

// A Remote is a prefix of an S3 bucket, with the settings to reach it.
type Remote struct {
	ID      cluster.RemoteID
	Version uint64 // 1 for a new remote
	Name    string

	Endpoint, Region, Bucket string
	Prefix                   string // empty, or ends with a slash

	Keys        RemoteKeys `json:"-"`
	CA          string     // PEM certificates
	VirtualHost bool       // always put the bucket in the host name
	OpaqueETags bool       // never take an ETag for an MD5 digest
	Rate        uint64     // bytes per second for the jobs of each node; 0: unlimited

	// Removed remotes keep their id and location. Adding the location again restores
	// access to any data that still refers to it.
	Removed bool

	// Sealed means that the credentials are in the Secrets record, and Keys is
	// empty. KeyID, unless it is 0, names the key that encrypts what the cluster writes to the remote.
	Sealed bool
	KeyID  cluster.KeyID

	Access RemoteAccess
}

// RemoteAccess has the proxy of a remote, and the sources of its renewed credentials. It holds no secret:
// those are in the files, which each node reads from its own file system.
type RemoteAccess struct {
	Proxy, ProxyLoginFile            string
	CredentialsFile, Profile         string
	TokenService, Role, IdentityFile string
}

func (a *RemoteAccess) texts() []*string {
	return []*string{&a.Proxy, &a.ProxyLoginFile, &a.CredentialsFile, &a.Profile, &a.TokenService, &a.Role, &a.IdentityFile}
}

// Anonymous reports whether the remote has no credentials of any kind.
func (r Remote) Anonymous() bool {
	return !r.Sealed && r.Keys == RemoteKeys{} && r.Access.CredentialsFile == "" && r.Access.IdentityFile == ""
}

// RemoteKeys are the credentials of a remote. The zero value means anonymous access.
type RemoteKeys struct{ Access, Secret, Token string }

// Format keeps the keys out of all formatted text.
func (RemoteKeys) Format(f fmt.State, _ rune) { fmt.Fprint(f, "[redacted]") }

// URL returns the location as s3://BUCKET/PREFIX.
func (r Remote) URL() string { return "s3://" + r.Bucket + "/" + r.Prefix }

// Reserved reports whether the record only keeps an id from being reused, because a recovery
// may have lost the remote that had it. It can be given a location.
func (r Remote) Reserved() bool { return r.Removed && r.Bucket == "" }

// PutRemote adds, changes or removes a remote. It fails with ECONFLICT unless Version
// follows the stored one or the command repeats the last one, with EEXIST if the name is
// taken, and with EINVAL if it changes the bucket or prefix.
type PutRemote struct{ Remote }

// Kind implements fsm.Body.
func (*PutRemote) Kind() fsm.Kind { return KindPutRemote }

func (r *Remote) texts() []*string {
	return []*string{&r.Name, &r.Endpoint, &r.Region, &r.Bucket, &r.Prefix, &r.Keys.Access, &r.Keys.Secret, &r.Keys.Token, &r.CA}
}

// AppendTo implements fsm.Body.
func (c *PutRemote) AppendTo(dst []byte) []byte {
	for _, n := range []uint64{uint64(c.ID), c.Version, c.Rate} {
		dst = codec.AppendUvarint(dst, n)
	}
	for _, s := range c.texts() {
		dst = codec.AppendString(dst, *s)
	}
	dst = codec.AppendBool(codec.AppendBool(codec.AppendBool(dst, c.VirtualHost), c.OpaqueETags), c.Removed)
	hasAccess := c.Access != RemoteAccess{}
	if c.Sealed || c.KeyID != 0 || hasAccess {
		dst = codec.AppendUint64(codec.AppendBool(dst, c.Sealed), uint64(c.KeyID))
	}
	if hasAccess {
		for _, s := range c.Access.texts() {
			dst = codec.AppendString(dst, *s)
		}
	}
	return dst
}

func (c *PutRemote) decode(d *codec.Dec) {
	c.ID, c.Version, c.Rate = cluster.RemoteID(d.Uvarint32()), d.Uvarint(), d.Uvarint()
	for _, s := range c.texts() {
		*s = d.String(MaxRemoteBytes)
	}
	c.VirtualHost, c.OpaqueETags, c.Removed = d.Bool(), d.Bool(), d.Bool()
	if d.Len() > 0 {
		c.Sealed, c.KeyID = d.Bool(), cluster.KeyID(d.Uint64())
	}
	if d.Len() > 0 {
		for _, s := range c.Access.texts() {
			*s = d.String(MaxRemoteBytes)
		}
	}
}

func (c *PutRemote) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	old, exists := View{tx}.Remote(c.ID)
	namesake, taken := View{tx}.RemoteByName(c.Name)
	switch record := c.AppendTo([]byte{recordFormat}); {
	case c.ID == 0 || c.ID > MaxRemotes || len(record) > MaxRemoteBytes || checkName(c.Name, MaxRemoteName) != cluster.OK:
		return cluster.EINVAL, nil
	case old == c.Remote:
	case c.Version != old.Version+1:
		return cluster.ECONFLICT, nil
	case exists && !old.Reserved() && old.URL() != c.URL():
		return cluster.EINVAL, nil
	case taken && namesake.ID != c.ID:
		return cluster.EEXIST, nil
	default:
		tx.Set(remoteKey(c.ID), record)
	}
	return cluster.OK, nil
}

func remoteKey(id cluster.RemoteID) []byte {
	return codec.AppendUint32([]byte{remotePrefix}, uint32(id))
}

func decodeRemote(value []byte) (Remote, bool) {
	var c PutRemote
	d := codec.NewDec(value)
	format := d.Uint8()
	c.decode(&d)
	return c.Remote, format == recordFormat && d.Done() == nil
}

// Remote returns a remote, even a removed one.
func (v View) Remote(id cluster.RemoteID) (Remote, bool) {
	return load(v.Reader, remoteKey(id), decodeRemote)
}

// Remotes returns all remotes by id, including the removed ones.
func (v View) Remotes() []Remote { return v.list(remotePrefix, decodeRemote) }

// RemoteByName returns the remote that has a name and is not removed.
func (v View) RemoteByName(name string) (Remote, bool) {
	for _, r := range v.Remotes() {
		if r.Name == name && !r.Removed {
			return r, true
		}
	}
	return Remote{}, false
}
