package testtier

import (
	"slices"
	"strconv"
	"testing"
)

// TestSlice checks that a name always gets the same slice, that a series of names covers
// the whole matrix, and that only the wide tier leaves cases out.
func TestSlice(t *testing.T) {
	matrix := []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}
	defer func(tier, slice string) { tierName, sliceName = tier, slice }(tierName, sliceName)
	tierName = "wide"
	covered := map[int]bool{}
	for name := range 30 {
		sliceName = strconv.Itoa(name)
		got := Slice(t, 3, matrix)
		again := Slice(t, 3, matrix)
		if !slices.Equal(got, again) || len(slices.Compact(again)) != 3 || !slices.IsSorted(got) {
			t.Fatalf("name %d got the slices %v and %v", name, got, again)
		}
		for _, c := range got {
			covered[c] = true
		}
	}
	if len(covered) != len(matrix) {
		t.Errorf("30 names cover only %v", covered)
	}
	for _, tier := range []string{"gate", "full", "soak"} {
		tierName = tier
		if got := Slice(t, 3, matrix); !slices.Equal(got, matrix) {
			t.Errorf("the tier %s runs only %v", tier, got)
		}
	}
}
