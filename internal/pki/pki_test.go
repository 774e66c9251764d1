package pki

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newKey(t testing.TB) *Key { return must(LoadOrCreateKey(filepath.Join(t.TempDir(), "key"))) }

func founder(t testing.TB) *Credentials {
	key := newKey(t)
	return must(Open("a", key, must(NewTrust(cluster.TLSRequired, cluster.TrustedNode{ID: "a", Key: key.Public()}))))
}

func TestKeyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	if first := must(LoadOrCreateKey(path)); !bytes.Equal(first.Public(), must(LoadOrCreateKey(path)).Public()) {
		t.Error("the key changed")
	}
	if mode := must(os.Stat(path)).Mode(); mode != 0o600 {
		t.Errorf("got mode %v, want 0600", mode)
	}
	if err := os.Truncate(path, 60); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadOrCreateKey(path); err == nil {
		t.Error("a corrupt key was accepted or replaced")
	}
}

func TestCAKeyAloneAdmitsNobody(t *testing.T) {
	c, other := founder(t), newKey(t)
	for _, name := range []cluster.NodeID{"a", "new"} {
		cert := must(c.ca.issue(name, other)).Leaf
		if valid, member := c.Verify(cert), c.Authorize(cert); valid != nil || member == nil {
			t.Errorf("%s: got %v and %v, want a valid but unauthorized certificate", name, valid, member)
		}
	}
	if _, err := Open("a", other, c.trust); err == nil {
		t.Error("another key decrypted the CA's key")
	}
	if c.Verify(must(founder(t).ca.issue("a", c.key)).Leaf) == nil {
		t.Error("accepted a certificate from another CA")
	}
}

func TestRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := founder(t)
		first := must(c.Certificate())
		time.Sleep(lifetime - renewBefore - time.Hour)
		if must(c.Certificate()) != first {
			t.Error("renewed too early")
		}
		time.Sleep(2 * time.Hour)
		second := must(c.Certificate())
		time.Sleep(renewBefore)
		if old, renewed := c.Verify(first.Leaf), c.Verify(second.Leaf); old == nil || renewed != nil {
			t.Errorf("got %v and %v, want only the first certificate expired", old, renewed)
		}
	})
}

func TestTokenText(t *testing.T) {
	token := founder(t).Token(time.Now())
	text := token.Encode()
	if got, err := ParseToken(" " + text + "\r\n"); got != token || err != nil {
		t.Errorf("the token did not survive encoding: %v", err)
	}
	for i := range text {
		typo := []byte(text)
		typo[i] ^= 1
		for _, bad := range []string{string(typo), text[:i], text[i+1:]} {
			if _, err := ParseToken(bad); err == nil {
				t.Errorf("accepted a token damaged at byte %d", i)
			}
		}
	}
	if got := fmt.Sprintf("%+v", token); got != "[token]" {
		t.Errorf("a token prints as %s", got)
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add(Token{Expires: time.Unix(1<<31, 0)}.Encode())
	f.Add(TokenPrefix)
	f.Fuzz(func(t *testing.T, text string) {
		switch token, err := ParseToken(text); {
		case err != nil && err.Error() != errMalformedToken.Error():
			t.Errorf("the error depends on the input: %v", err)
		case err == nil && token.Encode() != strings.TrimSpace(text):
			t.Errorf("%q encodes as %q", text, token.Encode())
		}
	})
}
