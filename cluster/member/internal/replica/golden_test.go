package replica

import (
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

func TestGoldenLedger(t *testing.T) {
	want := ledgerRecord{
		Incarnation: "7de46b2cd98fc4f748771d6734c440cd", FirstNew: 2,
		Opened: []cluster.GroupID{0, 1}, Peers: []string{"10.77.0.11:7420", "10.77.0.13:7420"},
	}
	l, err := LoadLedger("../../../../testdata/golden/v2", want.Incarnation)
	if err != nil {
		t.Fatal(err)
	}
	if got := *l.record.Load(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
