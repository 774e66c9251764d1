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
//
// # Adding a setting or a log field
//
// A support bundle shows the value of a log field or of a text setting only if package
// cmd/hawser/internal/observe/support lists its key. Add a new key there, unless its value can be a secret.
//
// After you add a field to a class, quota, rule, schedule or other setting of a cluster, run "HAWSER_TIER=wide
// go test -run OfSetting ./cmd/hawser/internal/cli". It fails until the API, the commands, apply, the CSI
// driver and backups carry the field, or settings_test.go exempts the field with a reason. A new admin call
// that changes something needs a row in settingCases or otherChanges there.
package conf
