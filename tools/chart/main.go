// Command chart draws the comparison with CephFS as an SVG image. It reads either the table in
// docs/performance.md or the ratios that `make compare` has measured.
package main

//go:generate go run . ../../docs/performance.md ../../docs/cephfs.svg

import (
	"log"
	"os"
	"strings"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: chart performance.md|RATIOS.tsv CHART.svg")
	}
	svg, err := chartOf(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	err = os.WriteFile(os.Args[2], []byte(svg), 0o644)
	if err != nil {
		log.Fatal(err)
	}
}

// chartOf returns the chart of the ratios in a file.
func chartOf(path string) (string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	parse := measuredRatios
	if strings.HasSuffix(path, ".md") {
		parse = publishedRatios
	}
	ratios, err := parse(string(text))
	if err != nil {
		return "", err
	}
	return draw(ratios), nil
}
