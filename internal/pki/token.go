package pki

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A Token lets nodes join until it expires. Members store no tokens: they derive the
// secret from the expiry, the CA's key and the token salt.
type Token struct {
	Expires    time.Time
	ca, secret [sha256.Size]byte
}

// TokenPrefix starts every token. The rest is base64url: the expiry in Unix seconds, the
// SHA-256 of the CA's certificate, the secret, and a CRC-32 that detects copying errors.
const TokenPrefix = "hawser1_"

const tokenSize = 8 + 2*sha256.Size + crc32.Size

var errMalformedToken = cluster.EINVAL.Errorf("malformed join token: copy the whole output of `hawser cluster token`")

// Token returns the cluster's token with the given expiry, truncated to seconds.
func (c *Credentials) Token(expires time.Time) Token {
	secret := mac(c.ca.key.Seed(), "hawser token", binary.BigEndian.AppendUint64([]byte(c.trust.TokenSalt), uint64(expires.Unix())))
	return Token{time.Unix(expires.Unix(), 0).UTC(), sha256.Sum256(c.trust.CA), [sha256.Size]byte(secret)}
}

// Encode returns the token's text, which is secret.
func (t Token) Encode() string {
	b := slices.Concat(binary.BigEndian.AppendUint64(nil, uint64(t.Expires.Unix())), t.ca[:], t.secret[:])
	return TokenPrefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// String hides the token from logs and errors.
func (Token) String() string { return "[token]" }

// ParseToken reverses Encode and ignores surrounding space. Its error never quotes text.
func ParseToken(text string) (Token, error) {
	text = strings.TrimSpace(text)
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(text, TokenPrefix))
	if err != nil || len(b) != tokenSize {
		return Token{}, errMalformedToken
	}
	t := Token{time.Unix(int64(binary.BigEndian.Uint64(b)), 0).UTC(), [sha256.Size]byte(b[8:]), [sha256.Size]byte(b[8+sha256.Size:])}
	if t.Encode() != text {
		return Token{}, errMalformedToken
	}
	return t, nil
}

// JoinConfig returns the TLS settings of a joining node. They accept only a server that
// the token's CA has certified, and present a provisional certificate for key.
func (t Token) JoinConfig(self cluster.NodeID, key *Key) (*tls.Config, error) {
	provisional, err := newAuthority()
	if err != nil {
		return nil, err
	}
	cert, err := provisional.issue(self, key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*cert},
		InsecureSkipVerify: true, // VerifyConnection checks the chain; there is no host name
		VerifyConnection: func(s tls.ConnectionState) error {
			chain := s.PeerCertificates
			if len(chain) != 2 || sha256.Sum256(chain[1].Raw) != t.ca {
				return errors.New("the token belongs to another cluster")
			}
			return verify(chain[0], chain[1])
		},
	}, nil
}

// Proofs show that the two ends of one TLS connection know a token. They are useless on
// any other connection. The member needs one too, since a removed node has the CA's key.
type Proofs struct{ Joiner, Member []byte }

// Proofs returns the token's proofs for a connection.
func (t Token) Proofs(s tls.ConnectionState) (Proofs, error) {
	binding, err := s.ExportKeyingMaterial("EXPORTER-hawser-join", nil, sha256.Size)
	if err != nil {
		return Proofs{}, err
	}
	return Proofs{mac(t.secret[:], "joiner", binding), mac(t.secret[:], "member", binding)}, nil
}

// CheckProof verifies a joining node's proof and returns the member's.
func (t Token) CheckProof(s tls.ConnectionState, proof []byte) ([]byte, error) {
	const remedy = "create another with `hawser cluster token`"
	switch want, err := t.Proofs(s); {
	case err != nil:
		return nil, err
	case !hmac.Equal(proof, want.Joiner):
		return nil, errors.New("the token is invalid or was revoked (removing a node revokes all tokens): " + remedy)
	case time.Now().After(t.Expires):
		return nil, fmt.Errorf("the token expired at %s: %s", t.Expires.Format(time.RFC3339), remedy)
	default:
		return want.Member, nil
	}
}
