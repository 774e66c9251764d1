package systest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

var update = flag.Bool("update", false, "rewrite the output that the manual shows for commands")

// examplePages lists the pages whose console blocks checkExamples runs, in this order. The last one ends with a dead node.
var examplePages = []string{"quotas.md", "snapshots.md", "install.md"}

// A scene is what an example needs beyond the cluster of prepareSite.
type scene struct {
	before func()
	status int    // the command's exit status
	shows  string // a pattern that the output matches once the cluster has reached the state to be shown
}

// prepareSite turns the cluster into the one that the manual's examples describe. The writer has the server's
// root mounted on /mnt/nfs, and unmounts it.
func prepareSite(c *testCluster, writer *client) {
	writer.run(testtier.Guard, `cd /mnt/nfs/main; mkdir -p home projects/climate projects/genomics
		for year in 2024 2025; do head -c 6M /dev/urandom >projects/climate/$year.nc; done
		head -c 3M /dev/urandom >projects/genomics/reads.bam; echo notes >projects/genomics/README
		mkdir -m 700 home/ana home/ben; chown -R 1001:1001 home/ana projects/climate; chown 1002:1002 home/ben`)
	c.must(1, "snapshot", "create", "/main", "monday")
	writer.run(testtier.Guard, "head -c 4M /dev/urandom >/mnt/nfs/main/projects/genomics/reads.bam; umount /mnt/nfs")
	c.must(1, "quota", "set", "/main/projects", "--size", "10TiB", "--soft-size", "9TiB", "--files", "5000000")
	c.must(1, "quota", "set", "/main/home", "--each-child", "--existing", "--size", "50GiB")
	c.must(1, "quota", "set", "/main", "--user", "1001", "--size", "1TiB")
	c.must(1, "export", "add", "/main", kclient.Subnet+".0/24(rw,self_service)")
	c.must(1, "export", "remove", "/")
	for i := range c.nodes {
		c.must(1, "address", "add", floating(i)+"/24")
	}
	c.waitHealthy(testtier.Guard)
}

// scenes returns the scenes of the examples, by command.
func scenes(c *testCluster) map[string]scene {
	return map[string]scene{
		"hawser status": {shows: `^all is well`},
		// For some seconds after the kill, health also reports the links to n3.
		"hawser health": {before: func() { c.kill(3) }, status: 1, shows: `^WARNING: node n3 is down.*\n  ->.*\n(problem: volume.*\n){2}$`},
	}
}

// checkExamples runs the commands in the console blocks of examplePages, on the cluster of prepareSite. The output
// of each must have the shape of that in the manual. With -update, it rewrites the manual instead.
func checkExamples(t *testing.T, c *testCluster) {
	unused := scenes(c)
	for _, page := range examplePages {
		text := fencedBlock.ReplaceAllStringFunc(readManual(t, page), func(block string) string {
			parts := fencedBlock.FindStringSubmatch(block)
			if parts[1] != "console" {
				return block
			}
			var fresh strings.Builder
			for _, step := range blockSteps(parts[1], parts[2]) {
				fmt.Fprintf(&fresh, "# %s\n%s", step.command, c.runExample(page, step, unused[step.command]))
				delete(unused, step.command)
			}
			return "```console\n" + fresh.String() + "```"
		})
		if !*update {
			continue
		}
		if err := os.WriteFile(manualDir+page, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for command := range unused {
		t.Errorf("the manual does not have the example %q", command)
	}
}

// runExample repeats a command on n1 until its standard output is as expected, and returns that output. An example
// must therefore change nothing.
func (c *testCluster) runExample(page string, step manualStep, s scene) (output string) {
	if s.before != nil {
		s.before()
	}
	c.wait(testtier.Guard, fmt.Sprintf("`%s` of %s", step.command, page), func() error {
		cmd := c.lab.Command(c.t.Context(), 1, "sh", "-c", step.command)
		cmd.Env = append(os.Environ(), "HAWSER_CONFIG="+c.nodes[0].Config(), "TZ=UTC", "PATH="+filepath.Dir(hawser)+":"+os.Getenv("PATH"))
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		output = forManual(string(out))
		switch {
		case cmd.ProcessState.ExitCode() != s.status:
			return fmt.Errorf("want the exit status %d, got %v:\n%s%s", s.status, err, output, stderr.String())
		case !regexp.MustCompile(s.shows).MatchString(output):
			return fmt.Errorf("the output does not match %q:\n%s", s.shows, output)
		case strings.Contains(output, c.dir):
			return fmt.Errorf("the output has a path of this machine:\n%s", output)
		case !*update && shape(output) != shape(step.output):
			return fmt.Errorf("got:\n%s\nbut the manual has:\n%s\nIf the change is intended, run `make examples`", output, step.output)
		}
		return nil
	})
	return output
}

// occasionalTable matches the tables that a command prints or omits depending on timing.
var occasionalTable = regexp.MustCompile(`\n\n(PACKING|QUEUE) .*(\n.+)*`)

// diskCells has the values that the manual shows in place of this machine's, by column of the table of disks.
var diskCells = map[string]string{"PATH": "/disk1/hawser", "DEVICE": "/dev/nvme1n1", "SERIAL": "-"}

// forManual returns a command's output without occasional tables, and without this machine's paths and devices.
func forManual(output string) string {
	output = occasionalTable.ReplaceAllString(output, "")
	tables := strings.Split(strings.TrimSuffix(output, "\n"), "\n\n")
	for i, table := range tables {
		lines := strings.Split(table, "\n")
		if !strings.Contains(lines[0], " CAPACITY ") {
			continue
		}
		for heading, value := range diskCells {
			fillColumn(lines, heading, value)
		}
		tables[i] = strings.Join(lines, "\n")
	}
	return strings.Join(tables, "\n\n") + "\n"
}

// fillColumn puts a value into each row of a table's column, if it has that column, and keeps the table aligned.
func fillColumn(lines []string, heading, value string) {
	column := regexp.MustCompile(`\b` + heading + `\b *`).FindStringIndex(lines[0])
	if column == nil {
		return
	}
	isLast := column[1] == len(lines[0])
	width := max(len(heading), len(value)) + 2
	for i, line := range lines {
		cell := value
		if i == 0 {
			cell = heading
		}
		if !isLast {
			cell = fmt.Sprintf("%-*s%s", width, cell, line[column[1]:])
		}
		lines[i] = line[:column[0]] + cell
	}
}

// varying matches what differs between two runs: an age, or a number with its unit.
var varying = regexp.MustCompile(`\bnow\b|\d+ \w+ ago|\d[\d.]*( ([KMGTP]i)?B\b|[nµm]?s\b|%)?`)

// shape returns the headings and words of a command's output. It masks varying values and the dash that stands
// for a missing value, and drops the alignment and the lines that repeat the one before.
func shape(output string) string {
	var lines []string
	for line := range strings.Lines(varying.ReplaceAllString(output, "#")) {
		words := strings.Fields(line)
		for i, word := range words {
			if word == "-" {
				words[i] = "#"
			}
		}
		lines = append(lines, strings.Join(words, " "))
	}
	return strings.Join(slices.Compact(lines), "\n")
}

// TestExampleShape changes one thing at a time in a table. Other numbers, units, ages and counts of rows must
// keep its shape, and other headings, columns and words must not.
func TestExampleShape(t *testing.T) {
	const row = "n1    up     now    0 B   850µs  -\n"
	const table = "NODE  STATE  SINCE  USED  P50    HIT\n" + row
	for _, test := range []struct {
		from, to string
		same     bool
	}{
		{"n1  ", "n12", true},
		{"now", "2 minutes ago", true},
		{"0 B", "1.5 GiB", true},
		{"850µs", "1.2s", true},
		{"-\n", "97%\n", true},
		{row, row + row, true},
		{"USED", "DATA", false},
		{"STATE  SINCE", "SINCE  STATE", false},
		{"up", "down", false},
		{"-\n", "-  1\n", false},
		{row, "", false},
	} {
		changed := strings.Replace(table, test.from, test.to, 1)
		if same := shape(changed) == shape(table); same != test.same {
			t.Errorf("%q in place of %q keeps the shape: got %v, want %v", test.to, test.from, same, test.same)
		}
	}
}
