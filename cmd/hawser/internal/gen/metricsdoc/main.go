// Command metricsdoc writes docs/metrics.md.
package main

import (
	"log"
	"os"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
)

func main() {
	if err := os.WriteFile(os.Args[1], []byte(metrics.Docs()), 0o644); err != nil {
		log.Fatal(err)
	}
}
