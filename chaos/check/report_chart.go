package check

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// This file computes the coordinates of the report's SVG chart: a timeline of faults above the latencies of each request
// class.

const (
	chartWidth  = 1200
	panelHeight = 90
	barHeight   = 12
	cellSize    = 2 // points of a class that fall in the same cell are drawn once
	minLatency  = 500 * time.Microsecond
	maxLatency  = 60 * time.Second
)

// chart holds the chart's coordinates. Bands and ticks span the height of a panel.
type chart struct {
	Width, PanelHeight, BarHeight int
	Lanes                         []lane
	Bands                         []bar
	Panels                        []panel
	Ticks                         []tick
	Levels                        []tick
}

// lane shows all faults with the same name.
type lane struct {
	Name string
	Bars []bar
}

type bar struct {
	X, Width float64
	Title    string
}

// panel shows the requests of one class as SVG paths of small squares.
type panel struct {
	Class        string
	Good, Failed string
}

// tick is a labeled grid line.
type tick struct {
	At   float64
	Text string
}

func draw(samples []Sample, faults []Fault) chart {
	c := chart{Width: chartWidth, PanelHeight: panelHeight, BarHeight: barHeight}
	end := time.Second
	for i := range samples {
		end = max(end, samples[i].Return)
	}
	for _, f := range faults {
		end = max(end, f.Until)
	}
	x := func(at time.Duration) float64 { return chartWidth * float64(at) / float64(end) }
	c.faults(faults, x)
	c.panels(samples, x)
	for i := range 11 {
		at := end * time.Duration(i) / 10
		c.Ticks = append(c.Ticks, tick{x(at), formatDuration(at.Round(time.Second / 10))})
	}
	for _, d := range []time.Duration{time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond, time.Second, 10 * time.Second} {
		c.Levels = append(c.Levels, tick{height(d), d.String()})
	}
	return c
}

func (c *chart) faults(faults []Fault, x func(time.Duration) float64) {
	lanes := map[string][]bar{}
	for _, f := range faults {
		b := bar{X: x(f.From), Width: max(1, x(f.Until)-x(f.From)),
			Title: fmt.Sprintf("%s %s: %s to %s", f.Name, f.Target, formatDuration(f.From), formatDuration(f.Until))}
		lanes[f.Name] = append(lanes[f.Name], b)
		c.Bands = append(c.Bands, b)
	}
	for _, name := range slices.Sorted(maps.Keys(lanes)) {
		c.Lanes = append(c.Lanes, lane{name, lanes[name]})
	}
}

// point is the position of a cell in a panel.
type point struct{ x, y int }

func (c *chart) panels(samples []Sample, x func(time.Duration) float64) {
	good, failed := map[string]map[point]bool{}, map[string]map[point]bool{}
	for i := range samples {
		s := &samples[i]
		of := good
		if s.failed() {
			of = failed
		}
		if good[s.Class] == nil {
			good[s.Class], failed[s.Class] = map[point]bool{}, map[point]bool{}
		}
		of[s.Class][point{int(x(s.Call)) / cellSize, int(height(s.Return-s.Call)) / cellSize}] = true
	}
	for _, class := range slices.Sorted(maps.Keys(good)) {
		c.Panels = append(c.Panels, panel{class, path(good[class]), path(failed[class])})
	}
}

// height returns the distance of a latency from the top of a panel, on a logarithmic scale.
func height(d time.Duration) float64 {
	d = min(max(d, minLatency), maxLatency)
	return (panelHeight - cellSize) * (1 - math.Log(float64(d)/float64(minLatency))/math.Log(float64(maxLatency)/float64(minLatency)))
}

func path(cells map[point]bool) string {
	places := slices.SortedFunc(maps.Keys(cells), func(a, b point) int {
		if a.x != b.x {
			return a.x - b.x
		}
		return a.y - b.y
	})
	var b strings.Builder
	for _, p := range places {
		fmt.Fprintf(&b, "M%d %dh%d", p.x*cellSize, p.y*cellSize+cellSize/2, cellSize)
	}
	return b.String()
}
