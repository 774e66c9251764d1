// Package lint checks the repository: which package may import which (layers_test.go), the
// manual's links, that a make target runs each test, and that released files are unchanged.
// It also pins the versions of the linters that `make lint` runs. It is a separate module, so that
// the linters' dependencies stay out of the program's.
package lint
