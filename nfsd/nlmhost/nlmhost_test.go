package nlmhost

import (
	"fmt"
	"net/netip"
	"os"
	"testing"
)

// A change to any of these values would separate stored locks from their holders.
func TestStoredFormat(t *testing.T) {
	want, err := os.ReadFile("../../testdata/golden/v3/nlm-owner.txt")
	if err != nil {
		t.Fatal(err)
	}
	key, o := Key{1}, Owner{Host{netip.MustParseAddr("192.0.2.7"), true, "node7", 3}, 42}
	got := fmt.Sprintf("owner %x\nclient %x\ndigest %x\n", o.Encode(), key.Client(o.Host), key.Digest(o, "42@node7", netip.MustParseAddr("192.0.2.1")))
	if got != string(want) {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if decoded, ok := Decode(o.Encode()); !ok || decoded != o {
		t.Errorf("decoded %+v, want %+v", decoded, o)
	}
}
