package conf

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/viper"

	"github.com/hawserfs/hawser/internal/yamlfile"
)

const maxFileSize = 1 << 20

// DefaultSource is the source of a setting that nothing sets.
const DefaultSource = "default"

// Sources says for each setting where its value came from: DefaultSource, FILE:LINE, an
// environment variable or --set.
type Sources map[string]string

// layers resolves each setting from the overrides, the environment, the file and the
// defaults, in that order. Viper does the layering. Its YAML decoder is replaced by the
// scanner, which stores inputs instead of values and so keeps the exact text and the line.
type layers struct {
	viper  *viper.Viper
	file   string
	fields []*Field
	inFile map[string]input
	empty  bool  // the file has no content
	faults error // of the file's structure, such as unknown settings
}

// newLayers returns the layers together with an error if the file is valid YAML.
func newLayers(file string, overrides []string, all []*Field) (*layers, error) {
	l := &layers{file: file, fields: all}
	l.viper = viper.NewWithOptions(viper.WithDecoderRegistry(l))
	l.viper.SetConfigType("yaml")
	l.viper.AllowEmptyEnv(true)
	for _, f := range all {
		if !f.section {
			l.viper.SetDefault(f.Path, input{source: DefaultSource})
			l.viper.MustBindEnv(f.Path, f.Env())
		}
	}
	if file != "" {
		text, err := readFile(file)
		if err != nil {
			return nil, err
		}
		if err := l.viper.ReadConfig(bytes.NewReader(text)); err != nil {
			return nil, errors.Unwrap(err) // viper adds a prefix
		}
	}
	if l.faults != nil {
		return l, l.faults
	}
	return l, l.override(overrides)
}

func readFile(file string) ([]byte, error) {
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
	return text, nil
}

// Decoder implements viper.DecoderRegistry.
func (l *layers) Decoder(string) (viper.Decoder, error) { return l, nil }

// Decode implements viper.Decoder.
func (l *layers) Decode(text []byte, out map[string]any) error {
	root, err := yamlfile.Parse(l.file, text)
	if err != nil {
		return err
	}
	var errs []error
	l.empty = root == nil
	l.inFile, errs = scan(l.file, root, l.fields)
	for _, f := range l.fields {
		if in, ok := l.inFile[f.Path]; ok && !f.section && !yamlfile.IsNull(in.node) {
			out[f.Path] = in
		}
	}
	l.faults = errors.Join(errs...) // viper would discard the settings with an error
	return nil
}

// override applies KEY=VALUE arguments. The last one for a key wins.
func (l *layers) override(args []string) error {
	s := newScanner("", l.fields)
	var errs []error
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		switch key = strings.TrimSpace(key); {
		case !ok:
			errs = append(errs, fmt.Errorf("--set %.80q: write KEY=VALUE, as in --set cache.data=2GiB", arg))
		case slices.Contains(Removed, key):
		case s.known[key] == nil || s.known[key].section:
			errs = append(errs, fmt.Errorf("--set: unknown setting %.80q: did you mean %s? `hawser config defaults` lists all settings", key, s.nearest(key)))
		default:
			l.viper.Set(key, input{"--set", stringNode(value)})
		}
	}
	return errors.Join(errs...)
}

// get returns the input of a setting. Its node is nil for a default. An empty environment
// variable clears a list that the file sets, and is otherwise ignored.
func (l *layers) get(f *Field) input {
	switch v := l.viper.Get(f.Path).(type) {
	case input:
		return v
	case string:
		if inFile := l.viper.InConfig(f.Path); v != "" || inFile && f.isList() {
			return input{"environment variable " + f.Env(), stringNode(v)}
		} else if inFile {
			return l.inFile[f.Path]
		}
	}
	return input{source: DefaultSource}
}
