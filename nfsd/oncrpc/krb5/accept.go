package krb5

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana/addrtype"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/errorcode"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/hawserfs/hawser/nfsd/oncrpc/gss"
)

// Service is the first component of the server's principals: nfs/HOST@REALM.
const Service = "nfs"

// skew is how far clocks may be apart (RFC 4120 §3.2.3).
const skew = 5 * time.Minute

// checksumGSS is the type of an authenticator's checksum (RFC 4121 §4.1.1).
const checksumGSS = 0x8003

// Context flags in that checksum.
const (
	wantMutual   = 1 << 1
	wantDCEStyle = 1 << 12
)

// An Acceptor verifies clients' tickets with the keys in a keytab. It implements gss.Mechanism.
type Acceptor struct {
	path   string
	replay replayCache

	mu     sync.Mutex
	keys   *keytab.Keytab
	loaded time.Time // the file's modification time when keys was loaded
	size   int64     // the file's size at that time
}

var _ gss.Mechanism = (*Acceptor)(nil)

// Open reads a keytab, which must have a usable key for Service.
func Open(path string) (*Acceptor, error) {
	a := &Acceptor{path: path, replay: replayCache{max: maxReplay}}
	if _, err := a.table(); err != nil {
		return nil, err
	}
	return a, nil
}

// Realms returns the realms of the keytab's principals.
func (a *Acceptor) Realms() (realms []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, e := range a.keys.Entries {
		if usable(e.Principal.Components, e.Key) && !slices.Contains(realms, e.Principal.Realm) {
			realms = append(realms, e.Principal.Realm)
		}
	}
	return realms
}

func usable(principal []string, key types.EncryptionKey) bool {
	return isService(principal) && checkKey(key) == nil
}

func isService(principal []string) bool {
	return len(principal) == 2 && strings.EqualFold(principal[0], Service)
}

// keytabName returns the keytab's spelling of a ticket's service name. Active Directory ignores
// case and repeats the client's spelling. An exact match wins, because other KDCs give
// each spelling its own key.
func keytabName(keys *keytab.Keytab, t *messages.Ticket) *types.PrincipalName {
	hasKey := func(name types.PrincipalName) bool {
		_, _, err := keys.GetEncryptionKey(name, t.Realm, t.EncPart.KVNO, t.EncPart.EType)
		return err == nil
	}
	if !hasKey(t.SName) {
		for _, e := range keys.Entries {
			name := types.PrincipalName{NameString: e.Principal.Components}
			if slices.EqualFunc(name.NameString, t.SName.NameString, strings.EqualFold) && hasKey(name) {
				return &name
			}
		}
	}
	return &t.SName
}

// table returns the current keys, reloading the keytab if it has changed. If that fails, the
// previous keys stay in use.
func (a *Acceptor) table() (*keytab.Keytab, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	info, err := os.Stat(a.path)
	if err == nil && a.keys != nil && info.ModTime().Equal(a.loaded) && info.Size() == a.size {
		return a.keys, nil
	}
	var keys *keytab.Keytab
	if err == nil {
		keys, err = load(a.path)
	}
	if err != nil {
		if a.keys != nil {
			return a.keys, nil
		}
		return nil, fmt.Errorf("krb5: loading keytab %s: %w; use ktadd to create one with an AES key for %s/HOST", a.path, err, Service)
	}
	a.keys, a.loaded, a.size = keys, info.ModTime(), info.Size()
	return keys, nil
}

var errKeytabFormat = errors.New("the file is truncated, corrupt or not a keytab")

// load reads a keytab and checks that it has a usable key. The library may panic on a corrupt
// file.
func load(path string) (keys *keytab.Keytab, err error) {
	defer func() {
		if e := recover(); e != nil {
			err = errKeytabFormat
		}
	}()
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	keys = keytab.New()
	if keys.Unmarshal(b) != nil {
		return nil, errKeytabFormat // the library's errors quote the file, keys included
	}
	for _, e := range keys.Entries {
		if usable(e.Principal.Components, e.Key) {
			return keys, nil
		}
	}
	return nil, errKeyTable
}

// failure returns an error with the GSS-API status for the client.
func failure(major uint32, minor int32, err error) error {
	return &gss.Error{Major: major, Minor: uint32(minor), Err: err}
}

// Accept implements gss.Mechanism. It verifies a KRB_AP_REQ (RFC 4120 §3.2.3). If the client
// requests mutual authentication, it replies with a KRB_AP_REP that carries a new subkey.
func (a *Acceptor) Accept(token []byte, peer net.Addr) (made gss.Established, err error) {
	// The library lacks bounds checks, and can panic on a malformed token.
	defer func() {
		if e := recover(); e != nil {
			made, err = gss.Established{}, failure(gss.StatusDefectiveToken, 0, fmt.Errorf("%w: %v", errToken, e))
		}
	}()
	kind, inner, ok := unframe(token)
	if !ok || kind != kindAPReq {
		return made, failure(gss.StatusDefectiveToken, 0, errToken)
	}
	var req messages.APReq
	if err := req.Unmarshal(inner); err != nil {
		return made, failure(gss.StatusDefectiveToken, 0, fmt.Errorf("%w: %w", errToken, err))
	}
	if err := a.verify(&req, peer); err != nil {
		return made, err
	}
	return accept(&req)
}

// verify checks that a request is authentic, current and not a replay.
func (a *Acceptor) verify(req *messages.APReq, peer net.Addr) error {
	keys, err := a.table()
	if err != nil {
		return failure(gss.StatusNoCred, 0, err)
	}
	t := &req.Ticket
	switch {
	case !isService(t.SName.NameString):
		return failure(gss.StatusNoCred, errorcode.KRB_AP_ERR_NOT_US, fmt.Errorf("krb5: ticket is for a different service, %s@%s", t.SName.PrincipalNameString(), t.Realm))
	case types.IsFlagSet(&req.APOptions, flags.APOptionUseSessionKey):
		return failure(gss.StatusFailure, errorcode.KRB_AP_ERR_NOKEY, errors.New("krb5: user-to-user authentication is not supported"))
	case keySize(t.EncPart.EType) == 0 || keySize(req.EncryptedAuthenticator.EType) == 0:
		return failure(gss.StatusFailure, errorcode.KDC_ERR_ETYPE_NOSUPP, errEncType)
	}
	service := keytabName(keys, t)
	_ = t.DecryptEncPart(keys, service) // Verify repeats this, and reports a failure
	ok, err := req.Verify(keys, skew, hostAddress(peer, t.DecryptedEncPart.CAddr), service)
	if err == nil && !ok {
		err = errDamaged
	}
	if err == nil && t.DecryptedEncPart.CRealm != req.Authenticator.CRealm {
		err = messages.NewKRBError(t.SName, t.Realm, errorcode.KRB_AP_ERR_BADMATCH, "authenticator realm does not match ticket realm")
	}
	if err == nil {
		err = checkKey(t.DecryptedEncPart.Key)
	}
	now := time.Now()
	if err == nil && !t.DecryptedEncPart.EndTime.After(now) {
		err = messages.NewKRBError(t.SName, t.Realm, errorcode.KRB_AP_ERR_TKT_EXPIRED, "the ticket has expired")
	}
	if err != nil {
		major, minor := uint32(gss.StatusFailure), int32(0)
		if k, ok := errors.AsType[messages.KRBError](err); ok {
			if minor = k.ErrorCode; minor == errorcode.KRB_AP_ERR_TKT_EXPIRED {
				major = gss.StatusExpired
			}
		}
		return failure(major, minor, err)
	}
	if !a.replay.use(req.EncryptedAuthenticator.Cipher, now, req.Authenticator.CTime.Add(skew+time.Second)) {
		return failure(gss.StatusDuplicateToken, errorcode.KRB_AP_ERR_REPEAT, errors.New("krb5: replayed authenticator"))
	}
	return nil
}

// hostAddress returns the sender's address, which must be among the addresses that a ticket lists, if any.
// winbind's tickets list only the machine's NetBIOS name. As in MIT Kerberos, any sender counts as that machine.
func hostAddress(peer net.Addr, listed []types.HostAddress) types.HostAddress {
	if len(listed) == 1 && listed[0].AddrType == addrtype.NetBios {
		return listed[0]
	}
	t, ok := peer.(*net.TCPAddr)
	if !ok {
		return types.HostAddress{}
	}
	return types.HostAddressFromNetIP(t.IP)
}

// accept creates the context for a verified request.
func accept(req *messages.APReq) (made gss.Established, err error) {
	auth, ticket := &req.Authenticator, &req.Ticket.DecryptedEncPart
	sum := auth.Cksum
	if sum.CksumType != checksumGSS || len(sum.Checksum) < 24 || binary.LittleEndian.Uint32(sum.Checksum) != 16 {
		return made, failure(gss.StatusBadBindings, errorcode.KRB_AP_ERR_INAPP_CKSUM, errors.New("krb5: authenticator has no GSS-API checksum"))
	}
	want := binary.LittleEndian.Uint32(sum.Checksum[20:])
	if want&wantDCEStyle != 0 {
		return made, failure(gss.StatusFailure, 0, errors.New("krb5: DCE style is not supported"))
	}
	key := ticket.Key
	if auth.SubKey.KeyType != 0 {
		key = auth.SubKey
		if err := checkKey(key); err != nil {
			return made, failure(gss.StatusFailure, errorcode.KDC_ERR_ETYPE_NOSUPP, err)
		}
	}
	seq := uint64(auth.SeqNumber) // unless the KRB_AP_REP sets another
	mutual := want&wantMutual != 0
	if mutual {
		var s [4]byte
		key.KeyValue = make([]byte, keySize(key.KeyType))
		for _, b := range [][]byte{key.KeyValue, s[:]} {
			if _, err := rand.Read(b); err != nil {
				return made, failure(gss.StatusFailure, 0, err)
			}
		}
		seq = uint64(binary.BigEndian.Uint32(s[:]) >> 2)
		if made.Token, err = answer(auth, ticket.Key, key, int64(seq)); err != nil {
			return made, failure(gss.StatusFailure, 0, err)
		}
	}
	k, err := newKeyring(key, mutual, true, seq)
	if err != nil {
		return made, failure(gss.StatusFailure, errorcode.KDC_ERR_ETYPE_NOSUPP, err)
	}
	made.Context = k
	made.Principal = ticket.CName.PrincipalNameString() + "@" + ticket.CRealm
	made.Expires = ticket.EndTime
	return made, nil
}

// answer returns the token with the KRB_AP_REP for an authenticator (RFC 4120 §5.5.2).
func answer(auth *types.Authenticator, session, subkey types.EncryptionKey, seq int64) ([]byte, error) {
	part, err := asn1.Marshal(messages.EncAPRepPart{CTime: auth.CTime, Cusec: auth.Cusec, Subkey: subkey, SequenceNumber: seq})
	if err != nil {
		return nil, err
	}
	sealed, err := crypto.GetEncryptedData(asn1tools.AddASNAppTag(part, asnAppTag.EncAPRepPart), session, keyusage.AP_REP_ENCPART, 0)
	if err != nil {
		return nil, err
	}
	rep, err := asn1.Marshal(messages.APRep{PVNO: 5, MsgType: msgtype.KRB_AP_REP, EncPart: sealed})
	if err != nil {
		return nil, err
	}
	return frame(kindAPRep, asn1tools.AddASNAppTag(rep, asnAppTag.APREP)), nil
}
