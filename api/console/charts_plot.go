package console

import (
	"strconv"
	"strings"
)

// A plot is as wide as its card and has a fixed height: x is in percent and y in pixels. So its text keeps its size on a phone,
// which that of a scaled viewBox does not.
const (
	plotLeft, plotRight = 16.0, 98.0
	plotTop, plotBottom = 10.0, 170.0
	// plotSteps is how many steps the vertical axis has at most.
	plotSteps = 4
	// barShare of its place is what a bar fills.
	barShare = 0.8
	// othersClass is the colour of what has no name.
	othersClass = "s7"
)

// stack is one bar to be drawn, of parts from the bottom up.
type stack struct {
	// title is told to who points at it; label, if any, stands below it; rule draws a line before it.
	title, label string
	rule         bool
	parts        []int64
}

// plot is a chart of bars, in the coordinates of its SVG.
type plot struct {
	// Levels are the lines across, Labels what stands below, Rules the lines upward.
	Levels, Labels []plotMark
	Rules          []string
	Bars           []plotBar
}

type plotMark struct{ At, Text string }

type plotBar struct {
	Title, X, Width string
	Parts           []plotPart
}

type plotPart struct{ Class, Y, Height string }

// A scale answers the least round step of at least so much, and how its multiples are written.
type scale func(least int64) (step int64, write func(int64) string)

func bytesScale(least int64) (int64, func(int64) string) {
	step := int64(1)
	for step < least {
		step *= 2
	}
	return step, func(n int64) string { return strings.Replace(size(n), ".0 ", " ", 1) }
}

func countScale(least int64) (int64, func(int64) string) {
	step := int64(1)
	for i := 0; step < least; i++ { // 1, 2, 5, 10, 20
		if i%3 == 1 {
			step = step / 2 * 5
		} else {
			step *= 2
		}
	}
	return step, func(n int64) string {
		if step >= 1e6 && n > 0 { // there is no room for more digits
			return grouped(n/1e6) + "M"
		}
		return grouped(n)
	}
}

// plotOf draws stacks side by side. classes has the colour of each of their parts.
func plotOf(stacks []stack, classes []string, scale scale) (p plot) {
	most := int64(1)
	for _, s := range stacks {
		var sum int64
		for _, part := range s.parts {
			sum += part
		}
		most = max(most, sum)
	}
	step, write := scale((most + plotSteps - 1) / plotSteps)
	steps := (most + step - 1) / step
	pixels := (plotBottom - plotTop) / float64(steps*step)
	for i := range steps + 1 {
		p.Levels = append(p.Levels, plotMark{decimal(plotBottom - float64(i*step)*pixels), write(i * step)})
	}
	place := (plotRight - plotLeft) / float64(len(stacks))
	for i, s := range stacks {
		x, y := plotLeft+float64(i)*place, plotBottom
		if s.label != "" {
			p.Labels = append(p.Labels, plotMark{decimal(x+place/2) + "%", s.label})
		}
		if s.rule {
			p.Rules = append(p.Rules, decimal(x)+"%")
		}
		bar := plotBar{Title: s.title, X: decimal(x+place*(1-barShare)/2) + "%", Width: decimal(place*barShare) + "%"}
		for j, part := range s.parts {
			if height := max(float64(part)*pixels, 1); part > 0 { // a little must not look like nothing
				y -= height
				bar.Parts = append(bar.Parts, plotPart{classes[j], decimal(y), decimal(height)})
			}
		}
		if len(bar.Parts) > 0 {
			p.Bars = append(p.Bars, bar)
		}
	}
	return p
}

func decimal(f float64) string { return strconv.FormatFloat(f, 'f', 2, 64) }
