// Package lint checks which package may import which (layers_test.go), and pins the versions of
// the linters that `make lint` runs. It is a separate module, so that the linters' dependencies
// stay out of the program's.
package lint
