package slow

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// A source gives a part's sample in each second. It returns false if there is none.
type source func(second int) (Sample, bool)

func steady(ms int) source {
	return func(int) (Sample, bool) { return Sample{Time: time.Duration(ms) * time.Millisecond}, true }
}

func busy(ms int) source {
	return func(int) (Sample, bool) { return Sample{Time: time.Duration(ms) * time.Millisecond, Busy: true}, true }
}

func silent(int) (Sample, bool) { return Sample{}, false }

// until is before up to some second, and after from then on.
func until(second int, before, after source) source {
	return func(s int) (Sample, bool) {
		if s < second {
			return before(s)
		}
		return after(s)
	}
}

// repeat starts again after every period.
func repeat(period int, of source) source {
	return func(s int) (Sample, bool) { return of(s % period) }
}

type testNode struct {
	kind    Kind
	samples source
}

// play runs a cluster of nodes with one part each for ten minutes. It returns each change of a
// verdict as the node's index, + or -, and the second.
func play(nodes []testNode) (changes []string) {
	judges, slow := make([]Judge, len(nodes)), make([]bool, len(nodes))
	var usual Usual
	for second := range 600 {
		var all []Times
		for i, n := range nodes {
			samples := map[Part]Sample{}
			if s, ok := n.samples(second); ok {
				samples[Part{Kind: n.kind}] = s
			}
			times, findings := judges[i].Observe(samples, usual)
			all = append(all, times)
			if now := len(findings) > 0; now != slow[i] {
				slow[i] = now
				changes = append(changes, fmt.Sprint(i, map[bool]string{true: "+", false: "-"}[now], second))
			}
		}
		usual = Compare(all)
	}
	return changes
}

// TestVerdicts checks which parts count as slow, and from when until when.
func TestVerdicts(t *testing.T) {
	of := func(kind Kind, sources ...source) (nodes []testNode) {
		for _, s := range sources {
			nodes = append(nodes, testNode{kind, s})
		}
		return nodes
	}
	fast, dying := steady(1), until(100, steady(1), steady(500))
	episode := until(100, fast, until(130, steady(500), fast))
	twice := until(400, repeat(200, episode), fast)
	for name, c := range map[string]struct {
		nodes []testNode
		want  []string
	}{
		"one of three":           {of(Metadata, dying, fast, fast), []string{"0+111"}},
		"one of two":             {of(Store, dying, fast), []string{"0+111"}},
		"two of five":            {of(Link, dying, fast, dying, fast, fast), []string{"0+111", "2+111"}},
		"a starved CPU":          {of(CPU, until(100, fast, steady(45)), fast, fast), []string{"0+111"}},
		"a hard disk of several": {of(StoreHDD, dying, steady(15), steady(30)), []string{"0+111"}},
		"a lone dying hard disk": {append(of(StoreHDD, until(100, fast, steady(1000))), of(Store, fast, fast)...), []string{"0+111"}},
		"a lone dying SSD":       {append(of(Store, dying), of(StoreHDD, steady(15), steady(15))...), []string{"0+111"}},
		"hangs now and then":     {of(Store, repeat(10, until(5, steady(3000), silent)), fast, fast), []string{"0+22"}},
		"repaired":               {of(Store, episode, fast, fast), []string{"0+111", "0-149"}},
		"relapses wait longer":   {of(Store, twice, fast, fast), []string{"0+111", "0-149", "0+311", "0-364"}},
		"faster without load":    {of(Store, until(120, dying, steady(100)), fast, fast), []string{"0+111"}},
		"is no longer measured":  {of(Link, until(130, dying, silent), fast, fast), []string{"0+111", "0-144"}},
		"the others follow":      {of(Store, dying, until(200, fast, steady(500)), fast), []string{"0+111", "0-217"}},
		"alone":                  {nodes: of(Metadata, dying)},
		"peers report nothing":   {nodes: of(Metadata, dying, silent, silent)},
		"slow everywhere":        {nodes: of(Metadata, dying, until(103, fast, steady(400)), until(106, fast, steady(900)))},
		"a slow peer restarts":   {nodes: of(Store, steady(500), until(100, silent, until(104, steady(0), steady(500))))},
		"below the floor":        {nodes: of(Metadata, steady(240), fast, fast)},
		"below the factor":       {nodes: of(Store, steady(900), steady(100), steady(100))},
		"hard disks and SSDs":    {nodes: append(of(StoreHDD, steady(300), steady(40)), of(Store, fast, fast, fast)...)},
		"a lone hard disk":       {nodes: append(of(MetadataHDD, steady(600)), of(Metadata, fast, fast)...)},
		"busiest":                {nodes: of(Store, busy(2000), fast, fast)},
		"busy in bursts":         {nodes: of(Store, repeat(3, until(1, busy(2000), steady(2000))), fast, fast)},
		"long pauses":            {nodes: of(Metadata, repeat(12, until(11, steady(5000), fast)), fast, fast)},
	} {
		if got := play(c.nodes); !slices.Equal(got, c.want) {
			t.Errorf("%s: got the changes %v, want %v", name, got, c.want)
		}
	}
}

// TestHealthyClusterHasNoUsualTimes checks that the leader has nothing to send while all parts are fast.
func TestHealthyClusterHasNoUsualTimes(t *testing.T) {
	node := Times{Metadata: {3}, StoreHDD: {20, 30}, CPU: {1}}
	if usual := Compare([]Times{node, node, nil}); len(usual) > 0 {
		t.Errorf("got %v", usual)
	}
}
