package conf

import (
	"fmt"
	"io"
	"os"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/yamlfile"
)

const maxFileSize = 1 << 20

// readDocument returns the root of the file's only YAML document, or nil if the
// file has no content.
func readDocument(file string) (root *yaml.Node, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w: pass a readable file with --config", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	if len(text) > maxFileSize {
		return nil, fmt.Errorf("%s: larger than 1 MiB, the limit for a configuration file", file)
	}
	return yamlfile.Parse(file, text)
}
