package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func writeConfigFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "hawser.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestConfigShowLoadsBack(t *testing.T) {
	file := writeConfigFile(t, "node: {name: 010, disks: [/a@ssd, /b@x@hdd, /c]}")
	for _, format := range []string{"text", "json"} {
		shown, _, err := run("config", "show", file, "-o", format)
		if err != nil {
			t.Fatal(err)
		}
		got, _, err := run("config", "show", writeConfigFile(t, shown))
		for _, want := range []string{`name: "010"`, `disks: ["/a@ssd", "/b@x@hdd", /c]`} {
			if err != nil || !strings.Contains(got, want) {
				t.Errorf("%s: got %q, %v; want %s", format, got, err, want)
			}
		}
	}
}

func TestConfigShowNamesSources(t *testing.T) {
	file := writeConfigFile(t, "node: {name: a}")
	got, _, err := run("config", "show", file, "--set", "node.rack=r1")
	for _, want := range []string{"# source: " + file + ":1\n  name: a\n", "# source: --set\n  rack: r1\n", "# source: default\n  roles:"} {
		if err != nil || !strings.Contains(got, want) {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}

func TestConfigCheckJSON(t *testing.T) {
	out, _, invalid := run("config", "check", "-o", "json", writeConfigFile(t, "cache:\n  data: 1,5GiB\n  metadata: 1,024MiB"))
	var got configReport
	if err := json.Unmarshal([]byte(out), &got); err != nil {
		t.Fatal(err)
	}
	if invalid == nil || got.Valid || len(got.Errors) != 1 || len(got.Warnings) != 1 {
		t.Errorf("got %+v, %v; want one error and one warning", got, invalid)
	}
}

// TestConfigCheckCredentials names files that do not exist. That must be an error for the node's own
// configuration, which a restart checks, and a warning for a file that is given as an argument.
func TestConfigCheckCredentials(t *testing.T) {
	for settings, want := range map[string]string{
		"nfs: {tls_cert: /absent/crt, tls_key: /absent/key}":                              "nfs.tls_cert",
		"nfs: {sec: [krb5], keytab: /absent/keytab}":                                      "/absent/keytab",
		"listen: {api: 127.0.0.1}\napi: {tls_cert: /absent/crt, tls_key: /absent/key}":    "api.tls_cert",
		"listen: {web: 127.0.0.1}\nweb: {tls_cert: /absent/crt, tls_key: /absent/key}":    "web.tls_cert",
		"listen: {web: 127.0.0.1}\nweb: {token_file: /absent/token}":                      "web.token_file",
		"node: {roles: [meta, data]}\nnfs: {tls_cert: /absent/crt, tls_key: /absent/key}": "",
	} {
		file := writeConfigFile(t, settings)
		if _, _, err := run("config", "check", "--config", file); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", settings, err, want)
		}
		if _, warnings, err := run("config", "check", file); err != nil || !strings.Contains(warnings, want) {
			t.Errorf("%s as an argument: got %q, %v; want the warning %q", settings, warnings, err, want)
		}
	}
}

// TestConfigCheckDisks checks that a disk which cannot work is an error, that a relative one is a
// warning, and that a server could still load either file.
func TestConfigCheckDisks(t *testing.T) {
	plain := writeConfigFile(t, "")
	for disk, want := range map[string]string{
		"/dev/null": "error: device", "/dev/absent1@ssd": "error: device", plain: "error: not a directory", plain + "/below": "error: not a directory",
		"disk1": "warning: relative path", t.TempDir(): "", "/absent/disk": "", "/dev/shm/absent": "",
	} {
		file := writeConfigFile(t, "node: {name: a, disks: ["+disk+"]}")
		_, warnings, err := run("config", "check", file)
		kind, text, _ := strings.Cut(want, ": ")
		if (err != nil) != (kind == "error") || (warnings != "") != (kind == "warning") || !strings.Contains(fmt.Sprint(warnings, err), text) {
			t.Errorf("%s: got %q, %v; want %q", disk, warnings, err, want)
		}
		if _, _, err := run("config", "show", file); err != nil {
			t.Errorf("%s does not load: %v", disk, err)
		}
	}
}

func TestConfigSyntaxInFlags(t *testing.T) {
	for _, x := range []struct{ command, flag, text, want string }{
		{"cluster init", "timeout", "10min", "10m0s"},
		{"dev", "clean", "yes", "true"},
		{"bench nfs", "jobs", "010", "10"},
		{"bench nfs", "size", "1,5GiB", "ambiguous comma: use a decimal point, as in 1.5"},
		{"volume create", "copies", "257", "out of range"},
	} {
		cmd, _, err := Root("test").Find(strings.Fields(x.command))
		if err != nil {
			t.Fatal(err)
		}
		value := cmd.Flag(x.flag).Value
		err = value.Set(x.text)
		got := value.String()
		if err != nil {
			got = err.Error()
		}
		if got != x.want {
			t.Errorf("%s --%s=%s: got %q, want %q", x.command, x.flag, x.text, got, x.want)
		}
	}
}

func TestConfigSyntaxInClass(t *testing.T) {
	c, err := parseClass("/main", []string{"unit=4096 KiB", "disk=SSD", "consistency=Relaxed"})
	if err != nil || c.Unit != "4MiB" || c.Disk != "ssd" || c.Consistency != "relaxed" {
		t.Errorf("got %+v, %v", c, err)
	}
}
