package conf

import (
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// TestSettingsOfLastRelease gives each setting of the last release its default of that release: in
// the file, in the environment and with --set. None may stop a server that is upgraded.
func TestSettingsOfLastRelease(t *testing.T) {
	const file = "testdata/defaults-0.8.yaml"
	if _, err := Load(file); err != nil {
		t.Error(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var sections map[string]map[string]yaml.Node
	if err := yaml.Unmarshal(text, &sections); err != nil {
		t.Fatal(err)
	}
	values := map[string]string{}
	for section, settings := range sections {
		for key, n := range settings {
			items := []string{n.Value}
			if n.Kind == yaml.SequenceNode && n.Decode(&items) != nil {
				t.Fatalf("%s.%s is no list of texts", section, key)
			}
			values[section+"."+key] = strings.Join(items, ",")
		}
	}
	var overrides []string
	for path, value := range values {
		overrides = append(overrides, path+"="+value)
	}
	if _, _, err := LoadWith("", overrides); err != nil {
		t.Errorf("with --set: %v", err)
	}
	for path, value := range values {
		t.Setenv("HAWSER_"+strings.ToUpper(strings.ReplaceAll(path, ".", "_")), value)
	}
	if _, err := Load(""); err != nil {
		t.Errorf("in the environment: %v", err)
	}
}
