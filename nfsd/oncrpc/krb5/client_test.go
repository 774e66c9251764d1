package krb5

import (
	"bytes"
	"encoding/binary"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

const realm = "TEST.ORG"

var peer = &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}

// makeKeytab returns the name of a keytab that has keys of some principals.
func makeKeytab(t testing.TB, principals ...string) (string, *keytab.Keytab) {
	t.Helper()
	kt := keytab.New()
	for _, p := range principals {
		for _, e := range []int32{etypeID.AES128_CTS_HMAC_SHA1_96, etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA256_128, etypeID.RC4_HMAC} {
			// Keys of passwords take long to make on purpose, but not those of rc4.
			if err := kt.AddEntry(p, realm, "secret of "+p, time.Now(), 1, etypeID.RC4_HMAC); err != nil {
				t.Fatal(err)
			}
			if n := keySize(e); n != 0 {
				kt.Entries[len(kt.Entries)-1].Key = types.EncryptionKey{KeyType: e, KeyValue: bytes.Repeat([]byte(p[:1]), n)}
			}
		}
	}
	b, err := kt.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "keytab")
	if err := os.WriteFile(name, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return name, kt
}

// A ticket is what a client of these tests has of a KDC that is not there, and
// what it makes of that.
type ticket struct {
	service       string
	etype         int32
	cname         string
	start, end    time.Duration // from now
	authCName     string        // another in the authenticator
	skew          time.Duration // of the authenticator
	want          uint32        // flags in the checksum
	cksum         int32         // its type
	cksumLen      int
	noSubkey      bool
	useSession    bool // user-to-user
	subkeyType    int32
	sessionKey    types.EncryptionKey
	subkey        types.EncryptionKey
	authenticator types.Authenticator
	corruptAuth   bool
	corruptTicket bool
	addresses     []types.HostAddress
}

func defaultTicket() ticket {
	return ticket{
		service: "nfs/server", etype: etypeID.AES256_CTS_HMAC_SHA1_96, cname: "alice",
		start: -time.Minute, end: time.Hour, want: wantMutual, cksum: checksumGSS, cksumLen: 24,
	}
}

// token makes the first token.
func (c *ticket) token(t testing.TB, kt *keytab.Keytab) []byte {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	now := time.Now().UTC().Truncate(time.Second)
	cname := types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, c.cname)
	tkt, session, err := messages.NewTicket(cname, realm, types.NewPrincipalName(nametype.KRB_NT_SRV_HST, c.service), realm,
		types.NewKrbFlags(), kt, c.etype, 1, now, now.Add(c.start), now.Add(c.end), now.Add(c.end))
	must(err)
	if c.addresses != nil {
		must(bind(&tkt, kt, c.addresses))
	}
	c.sessionKey = session
	if c.authCName != "" {
		cname = types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, c.authCName)
	}
	auth, err := types.NewAuthenticator(realm, cname)
	must(err)
	auth.CTime = auth.CTime.Add(c.skew)
	if !c.noSubkey {
		typ := c.etype
		if c.subkeyType != 0 {
			typ = c.subkeyType
		}
		must(auth.GenerateSeqNumberAndSubKey(typ, max(16, keySize(typ))))
		c.subkey = auth.SubKey
	}
	sum := make([]byte, c.cksumLen)
	if c.cksumLen >= 24 {
		binary.LittleEndian.PutUint32(sum, 16)
		binary.LittleEndian.PutUint32(sum[20:], c.want)
	}
	auth.Cksum = types.Checksum{CksumType: c.cksum, Checksum: sum}
	c.authenticator = auth
	req, err := messages.NewAPReq(tkt, session, auth)
	must(err)
	if c.useSession {
		types.SetFlag(&req.APOptions, flags.APOptionUseSessionKey)
	}
	if c.corruptAuth {
		req.EncryptedAuthenticator.Cipher[5] ^= 1
	}
	if c.corruptTicket {
		req.Ticket.EncPart.Cipher[5] ^= 1
	}
	b, err := req.Marshal()
	must(err)
	return frame(kindAPReq, b)
}

// bind lists addresses in a ticket.
func bind(tkt *messages.Ticket, kt *keytab.Keytab, addresses []types.HostAddress) error {
	key, version, err := kt.GetEncryptionKey(tkt.SName, tkt.Realm, tkt.EncPart.KVNO, tkt.EncPart.EType)
	if err != nil {
		return err
	}
	opened := *tkt
	if err := opened.Decrypt(key); err != nil {
		return err
	}
	opened.DecryptedEncPart.CAddr = addresses
	part, err := asn1.Marshal(opened.DecryptedEncPart)
	if err != nil {
		return err
	}
	tkt.EncPart, err = crypto.GetEncryptedData(asn1tools.AddASNAppTag(part, asnAppTag.EncTicketPart), key, keyusage.KDC_REP_TICKET, version)
	return err
}

// keys returns the client's part of the context, from the server's answer.
func (c *ticket) keys(t testing.TB, token []byte) *keyring {
	t.Helper()
	key, chosen := c.subkey, false
	if c.noSubkey {
		key = c.sessionKey
	}
	if c.want&wantMutual != 0 {
		kind, inner, ok := unframe(token)
		if !ok || kind != kindAPRep {
			t.Fatalf("the answer is %x", token)
		}
		var rep messages.APRep
		if err := rep.Unmarshal(inner); err != nil {
			t.Fatal(err)
		}
		b, err := crypto.DecryptEncPart(rep.EncPart, c.sessionKey, keyusage.AP_REP_ENCPART)
		if err != nil {
			t.Fatal(err)
		}
		var part messages.EncAPRepPart
		if err := part.Unmarshal(b); err != nil {
			t.Fatal(err)
		}
		// It is this that proves the server to the client (RFC 4120 §3.2.4).
		if part.Cusec != c.authenticator.Cusec || !part.CTime.Equal(c.authenticator.CTime.Truncate(time.Second)) {
			t.Fatalf("the answer is to an authenticator of %v", part.CTime)
		}
		key, chosen = part.Subkey, true
	}
	k, err := newKeyring(key, chosen, false, 0)
	if err != nil {
		t.Fatal(err)
	}
	return k
}
