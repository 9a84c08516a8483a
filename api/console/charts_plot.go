package console

import (
	"strconv"
	"strings"
)

// A plot fills the width of its card and has a fixed height, so x is in percent and y in pixels. Unlike with a scaled
// viewBox, text keeps its size on a phone.
const (
	plotLeft, plotRight = 16.0, 98.0
	plotTop, plotBottom = 10.0, 170.0
	// plotSteps is the maximum number of steps on the vertical axis.
	plotSteps = 4
	// barShare is the fraction of its slot that a bar fills.
	barShare = 0.8
	// othersClass is the CSS class of the "others" series.
	othersClass = "s7"
	// trashClass is the CSS class of the trash, in the chart and in the bar of the Storage page.
	trashClass = "s2"
)

// stack is one stacked bar, with its parts from the bottom up.
type stack struct {
	// title is the tooltip, and label is optional text below the bar. rule draws a vertical line before the bar.
	title, label string
	rule         bool
	parts        []int64
}

// plot is a bar chart in SVG coordinates.
type plot struct {
	// Levels are the horizontal grid lines, Labels the x-axis labels, and Rules the vertical lines.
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

// A scale returns the smallest round step that is not less than least, and a formatter for its multiples.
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
		if step >= 1e6 && n > 0 { // the axis has no room for more digits
			return formatNumber(n/1e6) + "M"
		}
		return formatNumber(n)
	}
}

// plotOf lays out stacks side by side. classes holds the CSS class of each part.
func plotOf(stacks []stack, classes []string, scale scale) (p plot) {
	tallest := int64(1)
	for _, s := range stacks {
		var sum int64
		for _, part := range s.parts {
			sum += part
		}
		tallest = max(tallest, sum)
	}
	step, write := scale((tallest + plotSteps - 1) / plotSteps)
	steps := (tallest + step - 1) / step
	pixels := (plotBottom - plotTop) / float64(steps*step)
	for i := range steps + 1 {
		p.Levels = append(p.Levels, plotMark{decimal(plotBottom - float64(i*step)*pixels), write(i * step)})
	}
	slotWidth := (plotRight - plotLeft) / float64(len(stacks))
	for i, s := range stacks {
		x, y := plotLeft+float64(i)*slotWidth, plotBottom
		if s.label != "" {
			p.Labels = append(p.Labels, plotMark{decimal(x+slotWidth/2) + "%", s.label})
		}
		if s.rule {
			p.Rules = append(p.Rules, decimal(x)+"%")
		}
		bar := plotBar{Title: s.title, X: decimal(x+slotWidth*(1-barShare)/2) + "%", Width: decimal(slotWidth*barShare) + "%"}
		for j, part := range s.parts {
			if height := max(float64(part)*pixels, 1); part > 0 { // keep small values visible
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
