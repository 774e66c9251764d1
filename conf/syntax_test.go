package conf

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func mustLoad(t *testing.T, text string) Config {
	t.Helper()
	c, err := Load(write(t, text))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func wantSetting(t *testing.T, c Config, path, want string) {
	t.Helper()
	got := "no such setting"
	for _, f := range fields(&c) {
		if f.Path == path {
			got = fmt.Sprint(f.value.Interface())
		}
	}
	if got != want {
		t.Errorf("%s: got %s, want %s", path, got, want)
	}
}

func TestValuesInFileAndEnvironment(t *testing.T) {
	t.Setenv("HOME", "/home/u")
	for path, cases := range map[string]map[string]string{
		"node.name":            {"010": "010", "1e3": "1e3", "True": "True", "2024-01-02": "2024-01-02"},
		"node.rack":            {"1.10": "1.10", "0x1F": "0x1F", "no": "no"},
		"node.roles":           {"meta": "[meta]", "Meta, NFS": "[meta nfs]"},
		"node.data":            {"~/h": "/home/u/h", "/my data/a~": "/my data/a~"},
		"node.disks":           {"~/d@SSD": "[/home/u/d]"},
		"listen.peer":          {"10.0.0.1": "10.0.0.1:7420", "n1.example": "n1.example:7420", "fd00::1": "[fd00::1]:7420", "h:http": "h:http"},
		"listen.nfs":           {"0.0.0.0": "[0.0.0.0:2049]", ":0": "[:0]"},
		"listen.metrics":       {"localhost": "localhost:9742", "off": ""},
		"cache.data":           {"1.5 gib": "1536MiB", "1,024MiB": "1GiB", "1,073,741,824": "1GiB", "0x40000000": "1GiB", "1e9": "1000000000B", ".5Gi": "512MiB"},
		"repair.rate":          {"0": "0B", "10MiB/s": "10MiB", "10 MiB / sec": "10MiB", "1Gbit/s": "125000000B", "80Mbps": "10000000B", "10MBps": "10000000B", "10Mb": "10000000B"},
		"volumes.keep_deleted": {"14d": "336h0m0s", "10min": "10m0s", "1 Hour 30 mins": "1h30m0s", "1w1.5d": "204h0m0s", "0.0": "0s"},
		"nfs.max_slots":        {"010": "10", "0x40": "64", "0o100": "64", "1_000": "1000", "1e3": "1000", "64.0": "64"},
		"nfs.group_lookup":     {"yes": "true", "ON": "true", "No": "false", "1": "true"},
		"nfs.delegations":      {"false": "off", "Read": "read"},
		"store.high_water":     {"80 %": "80%", "80.0": "80%"},
		"log.level":            {"INFO": "info", "Warning": "warn"},
	} {
		for text, want := range cases {
			t.Run(path+"="+text, func(t *testing.T) {
				c := mustLoad(t, strings.Replace(path, ".", ":\n  ", 1)+": "+text)
				wantSetting(t, c, path, want)
				wantSetting(t, mustLoad(t, YAML(c)), path, want)
				t.Setenv((&Field{Path: path}).Env(), text)
				wantSetting(t, mustLoad(t, ""), path, want)
			})
		}
	}
}

func TestDocumentStructure(t *testing.T) {
	nested := "x-0: &a0 {rate: 7MiB}\n"
	for i := range 100 {
		nested += fmt.Sprintf("x-%d: &a%[1]d {<<: [*a%d, *a%[2]d]}\n", i+1, i)
	}
	for name, text := range map[string]string{
		"dotted key":       "ec.rate: 7MiB",
		"empty documents":  "---\n---\nec: {rate: 7MiB}\n---\n# end\n",
		"BOM and CRLF":     "\ufeffec:\r\n  rate: 7MiB\r\n",
		"scalar alias":     "common: {r: &r 7MiB}\nec: {rate: *r}",
		"section alias":    "pack: &p {rate: 7MiB}\nec: *p",
		"own key wins":     "defaults: &d {rate: 9MiB}\nec: {<<: *d, rate: 7MiB}",
		"first merge wins": "x-a: &a {rate: 7MiB}\n.b: &b {rate: 9MiB}\nec: {<<: [*a, *b]}",
		"cyclic merge":     "ec: &e {<<: *e, rate: 7MiB}",
		"nested merges":    nested + "ec: *a100",
	} {
		t.Run(name, func(t *testing.T) { wantSetting(t, mustLoad(t, text), "ec.rate", "7MiB") })
	}
}

func TestAdvertiseUsesPeerPort(t *testing.T) {
	c := mustLoad(t, `listen: {peer: ":8000", advertise: "[fd00::1]"}`)
	wantSetting(t, c, "listen.advertise", "[fd00::1]:8000")
}

func TestErrorsNameLineAndCause(t *testing.T) {
	for text, cause := range map[string]string{
		"cache:\n  data: 1,5GiB":            "ambiguous comma",
		"cache:\n  data: 0,500GiB":          "ambiguous comma",
		"\ncache: {data: 1,5GiB}":           "ambiguous comma",
		"cache:\n  data: 1GiB/s":            "must be a size",
		"cache:\n  data: 17EiB":             "out of range",
		"ec:\n  rate: 100Mb/s":              "ambiguous unit",
		"ec:\n  after: 1,5h":                "ambiguous comma",
		"ec:\n  after: 1M":                  "ambiguous unit",
		"ec:\n  after: 30":                  "missing unit",
		"ec:\n  after: 999999d":             "out of range",
		"listen:\n  peer: h:99999":          "65535",
		"listen:\n  peer: 10.0.0.1/24:7420": "prefix length",
		"listen:\n  peer: 10.0.0.256":       "IP address",
		"listen:\n  peer: 7420":             "IP address",
		"listen:\n  peer: fd00::1:7420":     "use brackets",
		"listen:\n  peer: [fd00::1]:7420":   "needs quotes",
		"listen:\n  metrics: yes":           "must be an address",
		"node:\n  data: $HOME/h":            "not expanded",
		"node:\n  data: “/h”":               "quotes",
		"node:\n  disks: /a /b":             "commas",
		"node:\n\tname: a":                  "tab in indentation",
		"node:\n\u00a0 name: a":             "non-breaking space",
		"node:\n  name:a\n  rack: b":        "space after the colon",
		"node:\n  rack: caf\xe9 1":          "UTF-8",
		"node:\n  name:\u00a0a\n  rack: b":  "non-breaking space",
		"node:\n  name:\u00a0a":             "non-breaking space",
		"\n```yaml\nnode:\n```":             "code fence",
		"node:\n  name: *a":                 "unknown anchor",
		"node:\n---\nlog:":                  "second YAML document",
		"\npakc: &p {rate: 7MiB}\nec: *p":   "did you mean pack?",
	} {
		_, err := Load(write(t, text))
		if err == nil || !strings.Contains(err.Error(), "hawser.yaml:2: ") || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: got %v, want line 2 and %q", text, err, cause)
		}
	}
}

func TestFileSizeLimit(t *testing.T) {
	text := strings.Repeat("#", maxFileSize)
	mustLoad(t, text)
	if _, err := Load(write(t, text+"#")); err == nil || !strings.Contains(err.Error(), "larger than 1 MiB") {
		t.Fatalf("got %v, want a size error", err)
	}
}

func TestThousandsSeparatorWarns(t *testing.T) {
	c := mustLoad(t, "cache.data: 1,500GiB")
	if len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], `:1: cache.data is "1,500GiB", read as 1500GiB`) {
		t.Fatalf("got warnings %q", c.Warnings)
	}
}

func TestEmptyFileWarns(t *testing.T) {
	if c := mustLoad(t, "# comment"); len(c.Warnings) != 1 {
		t.Fatalf("got warnings %q, want one", c.Warnings)
	}
}

func TestExistingPathsStayInUse(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"~/h", "$D/d", "8"} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	c := mustLoad(t, "node: {data: ~/h, disks: [$D/d@ssd, 010]}\nlisten.admin: ~/h/s")
	wantSetting(t, c, "node.data", "~/h")
	wantSetting(t, c, "node.disks", "[$D/d 8]")
	wantSetting(t, c, "listen.admin", "~/h/s")
	if len(c.Warnings) != 4 {
		t.Errorf("got warnings %q, want one per path", c.Warnings)
	}
}
