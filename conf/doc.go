// Package conf defines a node's configuration, with its defaults and validation.
//
// Every setting is a field of Config, with its description and range in the field's tags. The
// reference in docs/configuration.md and the output of `hawser config defaults` are generated
// from these tags.
//
// Load takes each setting from the first source that has it: a --set override, a HAWSER_…
// environment variable, the YAML file, or the default (source.go). It parses each value and
// checks its range (load.go), derives the defaults that depend on other settings, and checks the
// constraints between settings (check.go). Errors name the file and line, or the variable.
package conf
