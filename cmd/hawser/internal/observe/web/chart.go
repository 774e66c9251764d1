package web

import (
	"encoding/base64"
	"fmt"
	"html/template"
	"math"
	"slices"
	"time"

	"github.com/go-analyze/charts"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

// A chart is an SVG image with its caption. It contains no text that a client chose.
type chart struct {
	Title  string
	Legend []string
	Image  template.URL
}

type chartSpec struct {
	title  string
	format func(float64) string
	minTop float64 // the lowest top of the y axis
	lines  []line
}

// A line combines one value of each node.
type line struct {
	name    string
	combine func(a, b float64) float64
	value   func(monitor.Rates) (v float64, ok bool)
}

var chartSpecs = []chartSpec{
	{"Throughput", byteRate, 1e6, []line{
		{"read", sum, func(r monitor.Rates) (float64, bool) { return r.Read, true }},
		{"write", sum, func(r monitor.Rates) (float64, bool) { return r.Write, true }},
	}},
	{"Requests per second", opRate, 20, []line{
		{"all nodes", sum, func(r monitor.Rates) (float64, bool) { return r.Ops, true }},
	}},
	{"Latency, slowest node", seconds, 1e-3, []line{
		{"p50", math.Max, func(r monitor.Rates) (float64, bool) { return r.P50.Seconds(), r.P50 > 0 }},
		{"p99", math.Max, func(r monitor.Rates) (float64, bool) { return r.P99.Seconds(), r.P99 > 0 }},
	}},
	{"Cache hits", percent, 1, []line{{"best node", math.Max, cacheHit}, {"worst node", math.Min, cacheHit}}},
}

func sum(a, b float64) float64 { return a + b }

func cacheHit(r monitor.Rates) (float64, bool) {
	if r.CacheHit == nil {
		return 0, false
	}
	return *r.CacheHit, true
}

// gap marks a step without a value.
var gap = charts.GetNullValue()

// values returns a line in two parts. The second has the steps that lack some node. What the other nodes
// have measured then is only a bound, so a zero is a gap.
func (l line) values(samples []sample, nodes []cluster.NodeID) (complete, partial []float64) {
	for _, s := range samples {
		value := gap
		for _, rates := range s {
			if v, ok := l.value(rates); ok && value == gap {
				value = v
			} else if ok {
				value = l.combine(value, v)
			}
		}
		switch {
		case len(s.lacking(nodes)) == 0:
			complete, partial = append(complete, value), append(partial, gap)
		case value == 0:
			complete, partial = append(complete, gap), append(partial, gap)
		default:
			complete, partial = append(complete, gap), append(partial, value)
		}
	}
	return complete, partial
}

func drawCharts(samples []sample, nodes []cluster.NodeID, step time.Duration) (list []chart, _ error) {
	labels := agoLabels(len(samples), step.Minutes(), "m")
	for _, spec := range chartSpecs {
		p := plot{title: spec.title, labels: labels, format: spec.format}
		p.top = func(highest float64) float64 { return axisTop(max(highest, spec.minTop)) }
		for _, l := range spec.lines {
			complete, partial := l.values(samples, nodes)
			p.legend, p.data, p.pale = append(p.legend, l.name), append(p.data, complete), append(p.pale, partial)
		}
		c, err := p.draw()
		if err != nil {
			return nil, err
		}
		list = append(list, c)
	}
	return list, nil
}

// agoLabels labels n steps that end now. step is in the unit that suffix names.
func agoLabels(n int, step float64, suffix string) []string {
	labels := make([]string, n)
	for i := range labels {
		labels[i] = fmt.Sprintf("-%.0f%s", step*float64(n-1-i), suffix)
	}
	labels[n-1] = "now"
	return labels
}

// A plot is the input of a chart. Each line has a value for each label.
type plot struct {
	title  string
	legend []string
	data   [][]float64
	pale   [][]float64 // further parts of the same lines
	labels []string
	format func(float64) string
	top    func(highest float64) float64 // of the y axis
}

// lineColors are repeated in style.css.
var lineColors = []charts.Color{charts.ColorFromHex("#2f81d6"), charts.ColorFromHex("#e08a1e")}

// chartTheme suits light and dark backgrounds.
var chartTheme = charts.MakeTheme(charts.ThemeOption{
	BackgroundColor:    charts.ColorTransparent,
	TextColor:          charts.ColorFromHex("#76828f"),
	AxisStrokeColor:    charts.ColorFromHex("#76828f").WithAlpha(120),
	AxisSplitLineColor: charts.ColorFromHex("#76828f").WithAlpha(50),
	SeriesColors:       lineColors,
})

func (p plot) draw() (c chart, err error) {
	defer func() {
		if fault := recover(); fault != nil { // a fault in the library must not stop a storage node
			err = fmt.Errorf("%v", fault)
		}
		if err != nil {
			err = fmt.Errorf("failed to draw the chart %q: %w", p.title, err)
		}
	}()
	c = chart{Title: p.title, Legend: p.legend}
	highest, symbol := 0.0, charts.Symbol{Shape: charts.SymbolNone}
	data, colors := slices.Concat(p.data, p.pale), slices.Clone(lineColors[:len(p.data)])
	for i := range p.pale {
		colors = append(colors, colors[i].WithAlpha(115))
	}
	for _, values := range data {
		for i, v := range values {
			if v == gap {
				continue
			}
			highest = max(highest, v)
			if (i == 0 || values[i-1] == gap) && (i == len(values)-1 || values[i+1] == gap) {
				symbol = charts.Symbol{Shape: charts.SymbolDot, Size: 1} // a lone point has no line
			}
		}
	}
	font := charts.FontStyle{FontSize: 8.5}
	opt := charts.NewLineChartOptionWithData(data)
	opt.Theme, opt.Symbol, opt.LineStrokeWidth, opt.Padding = chartTheme.WithSeriesColors(colors), symbol, 1.6, charts.NewBox(8, 10, 8, 2)
	opt.XAxis = charts.XAxisOption{Labels: p.labels, LabelCount: 5, BoundaryGap: new(false), LabelFontStyle: font}
	opt.YAxis = []charts.YAxisOption{{Min: new(0.0), Max: new(p.top(highest)), LabelCount: 5, ValueFormatter: p.format, LabelFontStyle: font}}
	painter := charts.NewPainter(charts.PainterOptions{OutputFormat: charts.ChartOutputSVG, Width: 320, Height: 170, Theme: chartTheme})
	if err := painter.LineChart(opt); err != nil {
		return c, err
	}
	svg, err := painter.Bytes()
	c.Image = template.URL("data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString(svg))
	return c, err
}

// axisTop rounds v up to a number whose quarters are round.
func axisTop(v float64) float64 {
	unit := 2 * math.Pow10(int(math.Ceil(math.Log10(v)-1e-9))-1)
	return math.Ceil(v/unit-1e-9) * unit
}
