package check

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// All and Calm name the windows that are not named after a fault: the whole run, and the time when no fault was active.
const (
	All  = "(all)"
	Calm = "(no fault)"
)

// Row is the availability of one request class in one window.
type Row struct {
	Window, Class    string
	Attempts, Failed int
	// Longest is the longest wait for a successful request of the class, measured from the start of the window or the
	// previous success. The wait may extend past the end of a fault's window, but not of the Calm window. If no success
	// follows, it ends with the window.
	Longest time.Duration
	// P50 and P99 are latency percentiles of the requests that did not fail.
	P50, P99 time.Duration
}

// interval is a time range that includes both ends.
type interval struct{ from, until time.Duration }

// window is a set of intervals that is reported as a unit, such as all faults with the same name.
type window struct {
	name   string
	pieces []interval // sorted, not overlapping
}

// Availability returns statistics for each window and request class. A request counts in every fault window that it
// overlaps. It counts as Calm only if it overlaps no fault.
func Availability(samples []Sample, faults []Fault) []Row {
	ordered := slices.Clone(samples)
	slices.SortStableFunc(ordered, func(a, b Sample) int { return cmp.Compare(a.Call, b.Call) })
	successes := map[string][]time.Duration{}
	for i := range ordered {
		if s := &ordered[i]; s.Outcome == Done {
			successes[s.Class] = append(successes[s.Class], s.Return)
		}
	}
	for _, ends := range successes {
		slices.Sort(ends)
	}
	var rows []Row
	for _, w := range windows(ordered, faults) {
		rows = append(rows, w.rows(ordered, successes)...)
	}
	return rows
}

func windows(samples []Sample, faults []Fault) []window {
	byName, any := map[string][]interval{}, []interval(nil)
	for _, f := range faults {
		byName[f.Name] = append(byName[f.Name], interval{f.From, f.Until})
		any = append(any, interval{f.From, f.Until})
	}
	var end time.Duration
	for i := range samples {
		end = max(end, samples[i].Return)
	}
	out := []window{{All, []interval{{0, end}}}, {Calm, gapsOf(union(any), end)}}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		out = append(out, window{name, union(byName[name])})
	}
	return out
}

func union(pieces []interval) []interval {
	slices.SortFunc(pieces, func(a, b interval) int { return cmp.Compare(a.from, b.from) })
	var out []interval
	for _, p := range pieces {
		if last := len(out) - 1; last >= 0 && p.from <= out[last].until {
			out[last].until = max(out[last].until, p.until)
		} else {
			out = append(out, p)
		}
	}
	return out
}

// gapsOf returns the intervals up to end that pieces do not cover.
func gapsOf(pieces []interval, end time.Duration) []interval {
	var out []interval
	var at time.Duration
	for _, p := range pieces {
		if at < p.from {
			out = append(out, interval{at, min(p.from, end)})
		}
		at = max(at, p.until)
	}
	if at < end {
		out = append(out, interval{at, end})
	}
	return out
}

// covers reports whether the sample counts in interval p of the window.
func (w *window) covers(p interval, s *Sample) bool {
	if w.name == Calm {
		return s.Call >= p.from && s.Return <= p.until
	}
	return s.Call <= p.until && s.Return >= p.from
}

// rows returns the window's statistics. Samples must be sorted by call time, and each class's success times must be
// sorted.
func (w *window) rows(samples []Sample, successes map[string][]time.Duration) []Row {
	rows, latencies := map[string]*Row{}, map[string][]time.Duration{}
	piece := 0
	for i := range samples {
		s := &samples[i]
		for piece < len(w.pieces) && w.pieces[piece].until < s.Call {
			piece++
		}
		if piece == len(w.pieces) || !w.covers(w.pieces[piece], s) {
			continue
		}
		r := rows[s.Class]
		if r == nil {
			r = &Row{Window: w.name, Class: s.Class}
			rows[s.Class] = r
		}
		r.Attempts++
		if s.failed() {
			r.Failed++
		} else {
			latencies[s.Class] = append(latencies[s.Class], s.Return-s.Call)
		}
	}
	var out []Row
	for _, class := range slices.Sorted(maps.Keys(rows)) {
		r := rows[class]
		slices.Sort(latencies[class])
		r.P50, r.P99 = quantile(latencies[class], 0.5), quantile(latencies[class], 0.99)
		for _, p := range w.pieces {
			r.Longest = max(r.Longest, longestWait(successes[class], p, w.name == Calm))
		}
		out = append(out, *r)
	}
	return out
}

// longestWait returns the longest time without a success in p. Successes must be sorted. Unless clip is set, a wait that
// starts in p is measured past its end.
func longestWait(successes []time.Duration, p interval, clip bool) time.Duration {
	i, _ := slices.BinarySearch(successes, p.from)
	last, longest := p.from, time.Duration(0)
	for ; i < len(successes) && last < p.until; i++ {
		next := successes[i]
		if clip {
			next = min(next, p.until)
		}
		longest = max(longest, next-last)
		last = next
	}
	if last < p.until {
		longest = max(longest, p.until-last)
	}
	return longest
}

// quantile returns the q-quantile of sorted values by the nearest-rank method.
func quantile(sorted []time.Duration, q float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[max(0, int(math.Ceil(q*float64(len(sorted))))-1)]
}

// Gaps summarizes the longest pause in successful writes around each fault.
type Gaps struct {
	Faults            int
	P50, P99, Longest time.Duration
}

// gapHorizon is how long after the start of a fault a pause is attributed to it.
const gapHorizon = 30 * time.Second

// WriteGaps measures the longest time between two successful writes around each fault that matches. The second write must
// complete after the fault starts. The first must complete before the next matching fault, the 30-second horizon and the
// end of the run's last request.
func WriteGaps(samples []Sample, faults []Fault, match func(Fault) bool) Gaps {
	end := time.Duration(math.MaxInt64)
	if len(samples) > 0 {
		end = slices.MaxFunc(samples, func(a, b Sample) int { return cmp.Compare(a.Return, b.Return) }).Return
	}
	var begins, successes, gaps []time.Duration
	for _, f := range faults {
		if match(f) {
			begins = append(begins, f.From)
		}
	}
	for i := range samples {
		if s := &samples[i]; s.Writes && s.Outcome == Done {
			successes = append(successes, s.Return)
		}
	}
	slices.Sort(begins)
	slices.Sort(successes)
	for i, from := range begins {
		until := min(from+gapHorizon, end)
		if i+1 < len(begins) {
			until = min(until, begins[i+1])
		}
		gaps = append(gaps, pauseAround(successes, from, until))
	}
	slices.Sort(gaps)
	return Gaps{len(gaps), quantile(gaps, 0.5), quantile(gaps, 0.99), quantile(gaps, 1)}
}

func pauseAround(successes []time.Duration, from, until time.Duration) time.Duration {
	i, _ := slices.BinarySearch(successes, from)
	last := from
	if i > 0 {
		last = successes[i-1]
	}
	var longest time.Duration
	for ; i < len(successes) && last < until; i++ {
		longest = max(longest, successes[i]-last)
		last = successes[i]
	}
	if last < until && i == len(successes) {
		longest = max(longest, until-last) // no later write succeeded
	}
	return longest
}
