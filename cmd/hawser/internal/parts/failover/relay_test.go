package failover

import (
	"encoding/json"
	"net/netip"
	"os"
	"testing"
)

func TestGoldenStrayHead(t *testing.T) {
	golden, err := os.ReadFile("../../../../../testdata/golden/v7/stray-call.json")
	if err != nil {
		t.Fatal(err)
	}
	got, err := json.Marshal(strayHead{7, netip.MustParseAddrPort("192.0.2.1:700")})
	if err != nil || string(got) != string(golden) {
		t.Errorf("got %s, %v, want %s", got, err, golden)
	}
}
