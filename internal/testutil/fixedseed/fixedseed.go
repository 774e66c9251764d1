// Package fixedseed gives the property tests of a package that imports it a fixed seed, except in
// a soak. RAPID_SEED or the flag -rapid.seed chooses another seed.
package fixedseed

import (
	"flag"
	"os"

	_ "pgregory.net/rapid" // declares the flag

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func init() {
	if os.Getenv("RAPID_SEED") != "" || testtier.Soak() {
		return
	}
	if err := flag.Set("rapid.seed", "1"); err != nil {
		panic(err)
	}
}
