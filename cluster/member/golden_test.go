package member

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"os"
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// These fields need no feature level, because older releases ignore unknown ones.
func TestGoldenCalls(t *testing.T) {
	golden, err := os.ReadFile("../../testdata/golden/v6/member-calls.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	lines := bytes.Split(golden, []byte("\n"))
	full := nodeHealth{Space: &spaceReport{Free: 4096, Full: true, Blocked: []cluster.GroupID{0, 2}}}
	checkGoldenCall(t, lines[0], request{Heartbeat: &heartbeat{Node: "n1", Incarnation: "a", PeerAddr: "10.0.0.1:7420", nodeHealth: full}})
	checkGoldenCall(t, lines[1], reply{Space: &spaceReport{Free: 1 << 20}})
	checkGoldenCall(t, lines[2], request{Conns: &connsRequest{ID: 7}})
	checkGoldenCall(t, lines[3], reply{Conns: packConns([]netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:700")})})
}

func checkGoldenCall[T request | reply](t *testing.T, line []byte, want T) {
	t.Helper()
	var got T
	if err := json.Unmarshal(line, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %s as %+v, %v", line, got, err)
	}
	if encoded, err := json.Marshal(want); err != nil || !bytes.Equal(encoded, line) {
		t.Errorf("encoded %s, %v; want %s", encoded, err, line)
	}
}
