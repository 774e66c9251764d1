package disk

import "testing"

func TestGoldenInventory(t *testing.T) {
	v, err := readInventory("../../../../../testdata/golden/v2")
	if got, want := v.pathOf("3bbfbf79c73aa5be58b4f43c441e861a"), "/disk1/hawser"; got != want {
		t.Errorf("the store's path is %q, %v; want %q", got, err, want)
	}
}
