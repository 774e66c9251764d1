package krb5

import (
	"bytes"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/addrtype"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/types"
	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/nfsd/oncrpc/gss"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// talk checks that the two sides of a context understand each other.
func talk(t *testing.T, client *keyring, server gss.Context) {
	t.Helper()
	for _, n := range []int{0, 1, 15, 16, 17, 1000} {
		msg := bytes.Repeat([]byte{7}, n)
		mic, err := client.MIC(msg[:n/2], msg[n/2:])
		if err == nil {
			err = server.VerifyMIC(mic, msg)
		}
		if err != nil {
			t.Fatal(err)
		}
		if mic, err = server.MIC(msg); err == nil {
			err = client.VerifyMIC(mic, msg)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, way := range [][2]gss.Context{{client, server}, {server, client}} {
			token, err := way[0].Wrap(msg)
			if err != nil {
				t.Fatal(err)
			}
			if n > 0 && bytes.Contains(token, msg[:n/2+1]) && n > 8 {
				t.Fatal("the message can be read")
			}
			got, err := way[1].Unwrap(token)
			if err != nil || !bytes.Equal(got, msg) {
				t.Fatalf("%d bytes: %x, %v", n, got, err)
			}
		}
	}
}

// The addresses that a ticket may list.
var (
	ownAddress   = types.HostAddressFromNetIP(peer.IP)
	otherAddress = types.HostAddressFromNetIP(net.IPv4(192, 0, 2, 2))
	netBIOSName  = types.HostAddress{AddrType: addrtype.NetBios, Address: []byte("CLIENT          ")}
)

func TestAccept(t *testing.T) {
	name, kt := makeKeytab(t, "nfs/server")
	a, err := Open(name)
	if err != nil {
		t.Fatal(err)
	}
	if r := a.Realms(); len(r) != 1 || r[0] != realm {
		t.Error(r)
	}
	for _, c := range []struct {
		name   string
		change func(*ticket)
	}{
		{"aes256-cts-hmac-sha1-96", func(*ticket) {}},
		{"aes128-cts-hmac-sha1-96", func(c *ticket) { c.etype = etypeID.AES128_CTS_HMAC_SHA1_96 }},
		{"aes128-cts-hmac-sha256-128", func(c *ticket) { c.etype = etypeID.AES128_CTS_HMAC_SHA256_128 }},
		{"subkey of aes256-cts-hmac-sha384-192", func(c *ticket) { c.subkeyType = etypeID.AES256_CTS_HMAC_SHA384_192 }},
		{"no subkey", func(c *ticket) { c.noSubkey = true }},
		{"no mutual authentication", func(c *ticket) { c.want = 0 }},
		{"neither", func(c *ticket) { c.noSubkey, c.want = true, 0 }},
		{"delegation", func(c *ticket) { c.want, c.cksumLen = wantMutual|1, 200 }},
		{"from winbind", func(c *ticket) { c.addresses = []types.HostAddress{netBIOSName} }},
		{"bound to its sender", func(c *ticket) { c.addresses = []types.HostAddress{netBIOSName, ownAddress} }},
		{"clocks that differ", func(c *ticket) { c.skew = 4 * time.Minute }},
	} {
		t.Run(c.name, func(t *testing.T) {
			tk := defaultTicket()
			c.change(&tk)
			made, err := a.Accept(tk.token(t, kt), peer)
			if err != nil {
				t.Fatal(err)
			}
			if made.Principal != "alice@"+realm || time.Until(made.Expires).Round(time.Minute) != time.Hour {
				t.Errorf("%+v", made)
			}
			talk(t, tk.keys(t, made.Token), made.Context)
		})
	}
}

func TestAcceptRefuses(t *testing.T) {
	name, kt := makeKeytab(t, "nfs/server", "host/server", "nfs")
	a, err := Open(name)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		change func(*ticket)
		major  uint32
	}{
		{"another service", func(c *ticket) { c.service = "host/server" }, gss.StatusNoCred},
		{"a name of one part", func(c *ticket) { c.service = "nfs" }, gss.StatusNoCred},
		{"rc4", func(c *ticket) { c.etype = etypeID.RC4_HMAC }, gss.StatusFailure},
		{"subkey of rc4", func(c *ticket) { c.subkeyType = etypeID.RC4_HMAC }, gss.StatusFailure},
		{"expired", func(c *ticket) { c.start, c.end = -time.Hour, -time.Second }, gss.StatusExpired},
		{"not yet valid", func(c *ticket) { c.start = 10 * time.Minute }, gss.StatusFailure},
		{"authenticator of another", func(c *ticket) { c.authCName = "bob" }, gss.StatusFailure},
		{"old authenticator", func(c *ticket) { c.skew = -6 * time.Minute }, gss.StatusFailure},
		{"authenticator of the future", func(c *ticket) { c.skew = 6 * time.Minute }, gss.StatusFailure},
		{"damaged ticket", func(c *ticket) { c.corruptTicket = true }, gss.StatusFailure},
		{"damaged authenticator", func(c *ticket) { c.corruptAuth = true }, gss.StatusFailure},
		{"bound to another address", func(c *ticket) { c.addresses = []types.HostAddress{otherAddress} }, gss.StatusFailure},
		{"bound to a name and another address", func(c *ticket) { c.addresses = []types.HostAddress{netBIOSName, otherAddress} }, gss.StatusFailure},
		{"user-to-user", func(c *ticket) { c.useSession = true }, gss.StatusFailure},
		{"not for GSS-API", func(c *ticket) { c.cksum = 7 }, gss.StatusBadBindings},
		{"short checksum", func(c *ticket) { c.cksumLen = 20 }, gss.StatusBadBindings},
		{"DCE style", func(c *ticket) { c.want = wantDCEStyle | wantMutual }, gss.StatusFailure},
	} {
		tk := defaultTicket()
		c.change(&tk)
		_, err := a.Accept(tk.token(t, kt), peer)
		var e *gss.Error
		if !errors.As(err, &e) || e.Major != c.major {
			t.Errorf("%s: %v, want status %#x", c.name, err, c.major)
		}
	}
	tk := defaultTicket()
	token := tk.token(t, kt)
	if _, err := a.Accept(token, peer); err != nil {
		t.Fatal(err)
	}
	var e *gss.Error
	if _, err := a.Accept(token, peer); !errors.As(err, &e) || e.Major != gss.StatusDuplicateToken {
		t.Errorf("the same authenticator again: %v", err)
	}
}

// TestKeytabChanges checks that new keys count without a restart, and that a
// keytab that can't be read leaves the keys of before.
func TestKeytabChanges(t *testing.T) {
	name, kt := makeKeytab(t, "nfs/server")
	a, err := Open(name)
	if err != nil {
		t.Fatal(err)
	}
	other, kt2 := makeKeytab(t, "nfs/other", "nfs/server")
	tk := defaultTicket()
	tk.service = "nfs/other"
	if _, err := a.Accept(tk.token(t, kt2), peer); err == nil {
		t.Fatal("accepted without a key")
	}
	b, err := os.ReadFile(other)
	if err != nil {
		t.Fatal(err)
	}
	for i, content := range [][]byte{b, []byte("damaged"), nil} {
		if content == nil {
			err = os.Remove(name)
		} else {
			err = os.WriteFile(name, content, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		tk := defaultTicket()
		tk.service = "nfs/other"
		if _, err := a.Accept(tk.token(t, kt2), peer); err != nil {
			t.Errorf("%d: %v", i, err)
		}
	}
	_ = kt
}

func TestOpen(t *testing.T) {
	wrong, _ := makeKeytab(t, "host/server")
	damaged := wrong + ".damaged"
	if err := os.WriteFile(damaged, []byte{5, 2, 0, 0, 0, 99, 0, 3}, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{wrong, damaged, wrong + ".missing"} {
		if _, err := Open(name); err == nil {
			t.Errorf("%s is good", name)
		}
	}
}

func TestReplayCache(t *testing.T) {
	c := replayCache{max: 100}
	now := time.Unix(1000, 0)
	use := func(s string, after time.Duration) bool {
		return c.use([]byte(s), now.Add(after), now.Add(after+time.Minute))
	}
	for i, k := range []struct {
		s     string
		after time.Duration
		want  bool
	}{
		{"a", 0, true},
		{"a", 0, false},
		{"b", time.Second, true},
		{"a", time.Minute, false},
		{"a", time.Minute + time.Second, true}, // the first is forgotten: it is too old to be accepted
		{"a", time.Minute + time.Second, false},
	} {
		if got := use(k.s, k.after); got != k.want {
			t.Errorf("%d: %v", i, got)
		}
	}
	for i := range 110 {
		c.use([]byte{byte(i), byte(i >> 8), byte(i >> 16)}, now, now.Add(time.Hour))
	}
	if len(c.known) != 100 || len(c.order) != 100 {
		t.Errorf("%d and %d are remembered", len(c.known), len(c.order))
	}
}

// FuzzAccept checks that no token has it panic, or is accepted.
func FuzzAccept(f *testing.F) {
	name, kt := makeKeytab(f, "nfs/server")
	a, err := Open(name)
	if err != nil {
		f.Fatal(err)
	}
	tk := defaultTicket()
	good := tk.token(f, kt)
	f.Add(good[:len(good)-1])
	f.Add(good[:40])
	f.Add(frame(kindAPReq, []byte{0x6e, 0x02, 0x30, 0x00}))
	f.Fuzz(func(t *testing.T, token []byte) {
		if _, err := a.Accept(token, peer); err == nil && !bytes.Equal(token, good) {
			t.Fatal("accepted")
		}
	})
}
