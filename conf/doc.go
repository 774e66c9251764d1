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
// After you add a field to a class, quota, rule, schedule or other setting of a cluster, run:
//
//	HAWSER_TIER=wide go test -run OfSetting ./cmd/hawser/internal/cli
//
// That test fails until the API, the commands, apply, the CSI driver and backups carry the field, or
// settings_test.go exempts the field with a reason. A new admin call that changes something needs
// a row in settingCases or otherChanges there.
//
// # The Ansible playbook
//
// The playbook in the directory ansible refuses:
//
//   - a new node with a path of node.disks on the root file system, because its disk is probably not mounted;
//   - settings that do not fit a node, such as a subnet without its address, a disk pattern without a match, or
//     a missing certificate;
//   - to create a cluster while --limit leaves out a host, because that host may already have one;
//   - to give a member another name;
//   - a package that is older than the installed one. A rollback is done by hand.
package conf
