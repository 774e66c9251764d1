package period

import (
	"slices"
	"testing"
	"time"
)

func TestSelect(t *testing.T) {
	stamps := []string{
		"2023-10-31 23:59:59", "2023-12-01 00:00:00", "2023-12-31 12:00:00", "2099-01-01 00:00:00",
		"2024-01-01 00:00:00", "2024-01-07 23:00:00", "2024-01-08 09:10:00", "2024-01-08 09:50:00",
	}
	var times []time.Time
	for _, stamp := range stamps {
		at, err := time.Parse(time.DateTime, stamp)
		if err != nil {
			t.Fatal(err)
		}
		times = append(times, at.In(time.FixedZone("east", 5*3600)))
	}
	for counts, want := range map[Counts][]int{
		{}:                     nil,
		{Hourly: 2}:            {3, 5, 6},
		{Daily: 3}:             {3, 4, 5, 6},
		{Weekly: 2}:            {3, 4, 6},
		{Monthly: 3}:           {0, 1, 3, 4}, // November has no copy
		{Daily: 1, Monthly: 2}: {1, 3, 4, 6},
	} {
		var got []int
		for i, kept := range counts.Select(times, times[len(times)-1]) {
			if kept {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%+v keeps %v, want %v", counts, got, want)
		}
	}
}

func TestChangeHasOnlyWhatDiffers(t *testing.T) {
	old, next := Counts{Hourly: 1, Daily: 2}, Counts{Daily: 2, Monthly: 3}
	if c := next.Since(old); c.Apply(old) != next || c.Daily != nil || c.Weekly != nil {
		t.Errorf("the change %+v gives %+v", c, c.Apply(old))
	}
}
