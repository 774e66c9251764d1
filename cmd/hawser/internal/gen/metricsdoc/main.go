// Command metricsdoc writes docs/metrics.md. Its arguments are the file of alert rules and that page.
package main

import (
	"log"
	"os"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
)

func main() {
	rules, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if err := os.WriteFile(os.Args[2], []byte(metrics.Docs(string(rules))), 0o644); err != nil {
		log.Fatal(err)
	}
}
