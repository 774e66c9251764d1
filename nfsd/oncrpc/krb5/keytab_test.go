package krb5

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
)

func TestTruncatedKeytabLeaksNoKey(t *testing.T) {
	keys := keytab.New()
	if err := keys.AddEntry("nfs/a", "R", "password", time.Unix(1, 0), 1, etypeID.AES256_CTS_HMAC_SHA1_96); err != nil {
		t.Fatal(err)
	}
	whole, err := keys.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "keytab")
	for n := range whole {
		if err := os.WriteFile(path, whole[:n], 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Open(path)
		if !errors.Is(err, errKeytabFormat) && !errors.Is(err, errKeyTable) || strings.Contains(err.Error(), string(keys.Entries[0].Key.KeyValue[:4])) {
			t.Errorf("first %d bytes: got %q, want an error without file content", n, err)
		}
	}
}
