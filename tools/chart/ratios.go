package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// A workload is one bar of the chart.
type workload struct {
	group, label string
	published    string // words of its row in the manual
	measured     string // its test and its name there, without "TestAgainst"; empty if `make compare` does not measure it
}

const (
	jobs   = "16 jobs without a client cache"
	epochs = "Kernel client, a sealed dataset"
	serial = "Kernel client, one thread"
	cold   = "Six nodes, cold caches, slow disks"
	pnfs   = "The same, with pNFS"
	wide   = "Six nodes, 64 threads"
	links  = "The same, on limited links"
	ior    = "IOR, two kernel clients"
	mdtest = "mdtest, two kernel clients"
)

// workloads has the order of the manual's tables.
var workloads = []workload{
	{jobs, "stat", "`stat`", "Peers/cluster/stat"},
	{jobs, "read small files", "`small-read`", "Peers/cluster/small-read"},
	{jobs, "random reads", "`rand-read`", "Peers/cluster/rand-read"},
	{jobs, "write small files", "`small-write`", "Peers/cluster/small-write"},
	{jobs, "random writes", "`rand-write`", "Peers/cluster/rand-write"},
	{jobs, "create empty files", "`create`", "CephFSChanges/bench/create"},
	{jobs, "sequential reads", "`seq-read`", "Peers/cluster/seq-read"},
	{jobs, "sequential writes", "`seq-write`", "CephFSChanges/bench/seq-write"},
	{epochs, "first epoch", "first", "Peers/sealed/files, epoch 1"},
	{epochs, "third epoch", "third", "Peers/sealed/files, epoch 3"},
	{serial, "random 4 KiB reads", "random", "Peers/random/4 KiB reads"},
	{serial, "mkdir", "mkdir", "CephFSChanges/serial/mkdir"},
	{serial, "rename", "rename", "CephFSChanges/serial/rename"},
	{serial, "unlink", "unlink", "CephFSChanges/serial/unlink"},
	{serial, "create a 4 KiB file", "create", "CephFSChanges/serial/create"},
	{serial, "unpack a source tree", "untar", "CephFSChanges/tree/files of untar"},
	{serial, "write 256 MiB with fsync", "256 MiB", "CephFSChanges/write/MiB written with fsync"},
	{cold, "shuffled epoch", "shuffled", "CephFSCold/files of a shuffled epoch"},
	{cold, "epoch in order", "in order", "CephFSCold/files of an epoch in order"},
	{cold, "load a model", "model", "CephFSCold/MiB of a model"},
	{cold, "write a checkpoint", "checkpoint", "CephFSCold/MiB of a checkpoint"},
	{pnfs, "load a model", "model", "CephFSCold/MiB of a model, pNFS"},
	{pnfs, "write a checkpoint", "checkpoint", "CephFSCold/MiB of a checkpoint, pNFS"},
	{wide, "shuffled epoch", "shuffled", "CephFSCold/files of a shuffled epoch, 64 threads"},
	{wide, "load a model", "model", "CephFSCold/MiB of a model, 64 threads"},
	{wide, "write a checkpoint", "checkpoint", "CephFSCold/MiB of a checkpoint, 64 threads"},
	{links, "checkpoint, three copies", "copies", "CephFSCold/MiB of a checkpoint, limited links"},
	{links, "checkpoint, 4+2", "4+2", "CephFSCold/MiB of a checkpoint, limited links, 4+2"},
	{ior, "easy: write", "`ior-easy`: write", ""},
	{ior, "easy: read", "read", ""},
	{ior, "hard: write", "`ior-hard`: write", ""},
	{ior, "hard: read", "read", ""},
	{mdtest, "easy: create", "`mdtest-easy`: write", ""},
	{mdtest, "easy: stat", "stat", ""},
	{mdtest, "easy: delete", "delete", ""},
	{mdtest, "hard: create", "`mdtest-hard`: write", ""},
	{mdtest, "hard: stat", "stat", ""},
	{mdtest, "hard: read", "read", ""},
	{mdtest, "hard: delete", "delete", ""},
}

// A ratio is Hawser's rate divided by that of CephFS.
type ratio struct {
	workload
	text  string // with the precision of its source
	value float64
}

func parseRatio(w workload, text string) (ratio, error) {
	text = strings.Trim(text, " *")
	value, err := strconv.ParseFloat(text, 64)
	if err != nil || !(value > 0) || math.IsInf(value, 0) {
		return ratio{}, fmt.Errorf("the ratio of %q is %q, but must be a positive number", w.group+": "+w.label, text)
	}
	return ratio{w, text, value}, nil
}

// measuredRatios parses the lines that the comparisons of tools/systest write: a name, a tab and a ratio.
func measuredRatios(lines string) (ratios []ratio, _ error) {
	texts := map[string]string{}
	for line := range strings.Lines(lines) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), "\t")
		texts[name] = text
	}
	for _, w := range workloads {
		if w.measured == "" {
			continue
		}
		r, err := parseRatio(w, texts["TestAgainst"+w.measured])
		if err != nil {
			return nil, err
		}
		ratios = append(ratios, r)
	}
	return ratios, nil
}

// publishedRatios parses the tables of the manual's page that compare with CephFS. Semicolons
// separate the workloads of a row, and their ratios.
func publishedRatios(page string) (ratios []ratio, _ error) {
	var rows strings.Builder
	for _, text := range strings.Split(page, "| Hawser / CephFS |\n")[1:] {
		_, body, _ := strings.Cut(text, "---|\n")
		table, _, _ := strings.Cut(body, "\n\n")
		rows.WriteString(table + "\n")
	}
	for row := range strings.Lines(rows.String()) {
		cells := strings.Split(strings.Trim(row, "|\n"), "|")
		names, texts := strings.Split(cells[0], ";"), strings.Split(cells[len(cells)-1], ";")
		if len(names) != len(texts) {
			return nil, fmt.Errorf("the row %q has %d workloads and %d ratios", cells[0], len(names), len(texts))
		}
		for i, name := range names {
			next := len(ratios)
			if next == len(workloads) || !strings.Contains(name, workloads[next].published) {
				return nil, fmt.Errorf("the chart does not expect %q as workload %d: update its list", name, next+1)
			}
			r, err := parseRatio(workloads[next], texts[i])
			if err != nil {
				return nil, err
			}
			ratios = append(ratios, r)
		}
	}
	if len(ratios) < len(workloads) {
		return nil, fmt.Errorf("the table lacks the workload %q", workloads[len(ratios)].published)
	}
	return ratios, nil
}
