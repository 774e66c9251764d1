//go:build mutation

package mutation

import (
	"fmt"
	"os"
)

// Enabled reports whether tests can switch safety checks off.
const Enabled = true

// init plants the bug that Env names. An unknown name is fatal, because a test would otherwise
// pass without the bug that it was asked to find.
func init() {
	name := os.Getenv(Env)
	if name == "" {
		return
	}
	var known []string
	for _, b := range Bugs() {
		if b.Name == name {
			Break(b.Rules...)
			return
		}
		known = append(known, b.Name)
	}
	panic(fmt.Sprintf("%s=%q: want one of %v", Env, name, known))
}
