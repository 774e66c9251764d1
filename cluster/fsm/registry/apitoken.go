package registry

import (
	"crypto/sha256"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The limits of API tokens.
const (
	MaxAPITokens     = 256
	MaxAPITokenName  = 63   // bytes
	MaxAPITokenPaths = 16   // of one token
	MaxAPITokenPath  = 1024 // bytes
)

const apiTokenPrefix = 'A'

// An APIToken admits its holder to the remote admin API. The registry has only the digest of
// the secret, and does not interpret the role or the paths.
type APIToken struct {
	Name    string
	Digest  [sha256.Size]byte
	Role    string
	Paths   []string
	Created cluster.Time
	Expires cluster.Time // 0: never
}

// AddAPIToken records a token, and succeeds if it is repeated. It fails with EEXIST if another
// token has the name, and with ENOSPC if there are MaxAPITokens.
type AddAPIToken struct{ APIToken }

// Kind implements fsm.Body.
func (*AddAPIToken) Kind() fsm.Kind { return KindAddAPIToken }

// AppendTo implements fsm.Body.
func (c *AddAPIToken) AppendTo(dst []byte) []byte {
	dst = codec.AppendString(codec.AppendString(dst, c.Name), c.Role)
	dst = append(dst, c.Digest[:]...)
	dst = codec.AppendVarint(codec.AppendVarint(dst, int64(c.Created)), int64(c.Expires))
	dst = codec.AppendUvarint(dst, uint64(len(c.Paths)))
	for _, p := range c.Paths {
		dst = codec.AppendString(dst, p)
	}
	return dst
}

func (c *AddAPIToken) decode(d *codec.Dec) {
	c.Name, c.Role = d.String(MaxAPITokenName), d.String(MaxAPITokenName)
	copy(c.Digest[:], d.Fixed(sha256.Size))
	c.Created, c.Expires = cluster.Time(d.Varint()), cluster.Time(d.Varint())
	for range d.Count(1) {
		c.Paths = append(c.Paths, d.String(MaxAPITokenPath))
	}
}

func (c *AddAPIToken) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	switch old, exists := (View{tx}).APIToken(c.Name); {
	case checkName(c.Name, MaxAPITokenName) != cluster.OK || len(c.Paths) > MaxAPITokenPaths:
		return cluster.EINVAL, nil
	case exists && old.Digest == c.Digest:
	case exists:
		return cluster.EEXIST, nil
	case len(View{tx}.APITokens()) >= MaxAPITokens:
		return cluster.ENOSPC, nil
	default:
		tx.Set(apiTokenKey(c.Name), c.AppendTo([]byte{recordFormat}))
	}
	return cluster.OK, nil
}

// RevokeAPIToken deletes a token, if it exists.
type RevokeAPIToken struct{ Name string }

// Kind implements fsm.Body.
func (*RevokeAPIToken) Kind() fsm.Kind { return KindRevokeAPIToken }

// AppendTo implements fsm.Body.
func (c *RevokeAPIToken) AppendTo(dst []byte) []byte { return codec.AppendString(dst, c.Name) }

func (c *RevokeAPIToken) decode(d *codec.Dec) { c.Name = d.String(MaxAPITokenName) }

func (c *RevokeAPIToken) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	tx.Delete(apiTokenKey(c.Name))
	return cluster.OK, nil
}

func apiTokenKey(name string) []byte { return append([]byte{apiTokenPrefix}, name...) }

func decodeAPIToken(value []byte) (APIToken, bool) {
	var c AddAPIToken
	d := codec.NewDec(value)
	format := d.Uint8()
	c.decode(&d)
	return c.APIToken, format == recordFormat && d.Done() == nil
}

// APIToken returns the token that has a name.
func (v View) APIToken(name string) (APIToken, bool) {
	return load(v.Reader, apiTokenKey(name), decodeAPIToken)
}

// APITokens returns all tokens by name, including the expired ones.
func (v View) APITokens() []APIToken { return v.list(apiTokenPrefix, decodeAPIToken) }
