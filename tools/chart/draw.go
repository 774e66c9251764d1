package main

import (
	"fmt"
	"math"
	"strings"
)

// The layout, in pixels.
const (
	width      = 880
	plotLeft   = 290
	plotRight  = 820
	plotTop    = 76
	rowHeight  = 22
	barHeight  = 14
	axisHeight = 40
)

// The opaque background keeps the chart legible on a dark page.
const header = `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img" font-family="Helvetica, Arial, sans-serif" font-size="14" fill="#1f2328">
  <title>Hawser's rates as a multiple of those of nfs-ganesha on CephFS</title>
  <rect x="1" y="1" width="%[3]d" height="%[4]d" rx="10" fill="#f6f8fa" stroke="#8c959f"/>
  <text x="20" y="32" font-size="17" font-weight="bold">Hawser's rate as a multiple of that of nfs-ganesha on CephFS</text>
  <text x="20" y="54" fill="#57606a">Both keep three copies, and share one machine with the clients. Differences under 20%% are noise.</text>
`

// draw returns a bar chart. Its scale is logarithmic and its bars start at 1, so that half the rate
// is as long as twice the rate.
func draw(ratios []ratio) string {
	low, high := -1.0, 1.0 // the powers of two at the ends of the axis
	for _, r := range ratios {
		low, high = min(low, math.Floor(math.Log2(r.value))), max(high, math.Ceil(math.Log2(r.value)))
	}
	xOf := func(value float64) float64 {
		return plotLeft + (math.Log2(value)-low)/(high-low)*(plotRight-plotLeft)
	}

	var bars strings.Builder
	y, group := plotTop, ""
	for _, r := range ratios {
		if r.group != group {
			group = r.group
			y += rowHeight
			fmt.Fprintf(&bars, `  <text x="20" y="%d" font-weight="bold">%s</text>`+"\n", y-4, group)
		}
		y += rowHeight
		left, right, color := xOf(1), xOf(r.value), "#0969da"
		if r.value < 1 {
			left, right, color = right, left, "#bc4c00"
		}
		fmt.Fprintf(&bars, `  <text x="36" y="%d">%s</text>`, y-4, r.label)
		fmt.Fprintf(&bars, `<rect x="%.1f" y="%d" width="%.1f" height="%d" fill="%s"/>`, left, y-2-barHeight, right-left, barHeight, color)
		fmt.Fprintf(&bars, `<text x="%.1f" y="%d">%s</text>`+"\n", right+6, y-4, r.text)
	}

	var svg strings.Builder
	height := y + axisHeight
	fmt.Fprintf(&svg, header, width, height, width-2, height-2)
	for power := low; power <= high; power++ {
		value, color := math.Exp2(power), "#d8dee4"
		if power == 0 {
			color = "#57606a"
		}
		fmt.Fprintf(&svg, `  <path d="M%.1f %dV%d" stroke="%s"/>`, xOf(value), plotTop+rowHeight, y+6, color)
		fmt.Fprintf(&svg, `<text x="%.1f" y="%d" text-anchor="middle" fill="#57606a">%g×</text>`+"\n", xOf(value), y+24, value)
	}
	return svg.String() + bars.String() + "</svg>\n"
}
