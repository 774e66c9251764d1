package krb5

import (
	"crypto/hmac"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"sync/atomic"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/crypto/common"
	"github.com/jcmturner/gokrb5/v8/crypto/etype"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/types"
)

// Key usages (RFC 4121 §2).
const (
	usageAcceptorSeal  = 22
	usageAcceptorSign  = 23
	usageInitiatorSeal = 24
	usageInitiatorSign = 25
)

// Tokens (RFC 4121 §4.2.6).
const (
	tokenMIC    = 0x0404
	tokenWrap   = 0x0504
	tokenHeader = 16

	flagAcceptor = 1 << 0 // SentByAcceptor
	flagSealed   = 1 << 1
	flagSubkey   = 1 << 2 // AcceptorSubkey
)

// The errors of tokens.
var (
	errToken    = errors.New("krb5: malformed token")
	errDamaged  = errors.New("krb5: token failed the integrity check")
	errInClear  = errors.New("krb5: the token's message is not encrypted")
	errEncType  = errors.New("krb5: unsupported encryption type; configure the KDC to issue AES keys")
	errKeyTable = errors.New("krb5: no usable service key")
)

// keySize returns the length of an encryption type's keys, in bytes; 0 if it is not supported.
func keySize(etype int32) int {
	switch etype {
	case etypeID.AES128_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA256_128:
		return 16
	case etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES256_CTS_HMAC_SHA384_192:
		return 32
	}
	return 0
}

// checkKey returns errEncType or errToken if a key is unusable.
func checkKey(k types.EncryptionKey) error {
	switch n := keySize(k.KeyType); {
	case n == 0:
		return fmt.Errorf("%w (%d)", errEncType, k.KeyType)
	case n != len(k.KeyValue):
		return errToken
	}
	return nil
}

// A side is the initiator or the acceptor of a context.
type side struct {
	flag       byte   // set in the tokens that it sends
	sign, seal uint32 // its key usages
	signKey    []byte // derived for sign
}

// A keyring holds the keys of a context for one side. It implements gss.Context.
type keyring struct {
	enc    etype.EType
	key    []byte
	hash   func() hash.Hash
	size   int  // of a checksum, in bytes
	subkey byte // flagSubkey if the acceptor has chosen the key
	us     side
	peer   side
	seq    atomic.Uint64 // of the next token that we send
}

// newKeyring returns the keyring of the acceptor if acceptor is set, and otherwise that of the
// initiator.
func newKeyring(key types.EncryptionKey, acceptorChose, acceptor bool, seq uint64) (*keyring, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	enc, err := crypto.GetEtype(key.KeyType)
	if err != nil {
		return nil, err
	}
	k := &keyring{
		enc: enc, key: key.KeyValue, hash: enc.GetHashFunc(), size: enc.GetHMACBitLength() / 8,
		us:   side{flag: flagAcceptor, sign: usageAcceptorSign, seal: usageAcceptorSeal},
		peer: side{sign: usageInitiatorSign, seal: usageInitiatorSeal},
	}
	if !acceptor {
		k.us, k.peer = k.peer, k.us
	}
	if acceptorChose {
		k.subkey = flagSubkey
	}
	for _, s := range []*side{&k.us, &k.peer} {
		if s.signKey, err = enc.DeriveKey(k.key, common.GetUsageKc(s.sign)); err != nil {
			return nil, err
		}
	}
	k.seq.Store(seq)
	return k, nil
}

// header returns the header of an outgoing token, with spare capacity for room bytes.
func (k *keyring) header(id uint16, flags byte, room int) []byte {
	h := make([]byte, tokenHeader, tokenHeader+room)
	binary.BigEndian.PutUint16(h, id)
	h[2] = k.us.flag | k.subkey | flags
	for i := 3; i < 8; i++ {
		h[i] = 0xff
	}
	binary.BigEndian.PutUint64(h[8:], k.seq.Add(1)-1)
	return h
}

// checksum appends the checksum of message and a token's header to dst.
func (k *keyring) checksum(dst []byte, s *side, header []byte, message ...[]byte) []byte {
	m := hmac.New(k.hash, s.signKey)
	for _, part := range message {
		_, _ = m.Write(part)
	}
	_, _ = m.Write(header)
	var sum [64]byte
	return append(dst, m.Sum(sum[:0])[:k.size]...)
}

// MIC implements gss.Context (RFC 4121 §4.2.6.1).
func (k *keyring) MIC(message ...[]byte) ([]byte, error) {
	h := k.header(tokenMIC, 0, k.size)
	return k.checksum(h, &k.us, h, message...), nil
}

// VerifyMIC implements gss.Context. It ignores the token's sequence number, because RPCSEC_GSS
// has its own (RFC 2203 §5.2.2).
func (k *keyring) VerifyMIC(token, message []byte) error {
	switch {
	case len(token) != tokenHeader+k.size, binary.BigEndian.Uint16(token) != tokenMIC,
		token[2] != k.peer.flag|k.subkey:
		return errToken
	}
	for _, b := range token[3:8] {
		if b != 0xff {
			return errToken
		}
	}
	h := token[:tokenHeader]
	if !hmac.Equal(token[tokenHeader:], k.checksum(nil, &k.peer, h, message)) {
		return errDamaged
	}
	return nil
}

// Wrap implements gss.Context (RFC 4121 §4.2.6.2), with confidentiality, without
// filler or rotation.
func (k *keyring) Wrap(message []byte) ([]byte, error) {
	h := k.header(tokenWrap, flagSealed, 0)
	clear(h[4:8]) // EC and RRC
	_, sealed, err := k.enc.EncryptMessage(k.key, append(message[:len(message):len(message)], h...), k.us.seal)
	if err != nil {
		return nil, err
	}
	return append(h, sealed...), nil
}

// Unwrap implements gss.Context.
func (k *keyring) Unwrap(token []byte) ([]byte, error) {
	switch {
	case len(token) < tokenHeader || binary.BigEndian.Uint16(token) != tokenWrap || token[3] != 0xff,
		token[2]&^flagSealed != k.peer.flag|k.subkey:
		return nil, errToken
	case token[2]&flagSealed == 0:
		return nil, errInClear
	}
	header, sealed := token[:tokenHeader], token[tokenHeader:]
	// Even an empty message has a confounder, a copy of the header and a checksum.
	if len(sealed) < k.enc.GetConfounderByteSize()+tokenHeader+k.size {
		return nil, errToken
	}
	ec, rrc := int(binary.BigEndian.Uint16(header[4:])), int(binary.BigEndian.Uint16(header[6:]))
	if rrc %= len(sealed); rrc != 0 {
		// Undo the sender's right rotation by rrc bytes (§4.2.5).
		sealed = append(append(make([]byte, 0, len(sealed)), sealed[rrc:]...), sealed[:rrc]...)
	}
	plain, err := k.enc.DecryptMessage(k.key, sealed, k.peer.seal)
	if err != nil {
		return nil, errDamaged
	}
	n := len(plain) - tokenHeader
	if n < ec {
		return nil, errToken
	}
	inner := plain[n:]
	for i, b := range header {
		if i == 6 || i == 7 {
			b = 0 // RRC is 0 in the encrypted copy
		}
		if inner[i] != b {
			return nil, errDamaged
		}
	}
	return plain[: n-ec : n-ec], nil
}
