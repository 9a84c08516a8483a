package bench

import "slices"

// Figure is a number that is read from each turn, and a row of the table.
type Figure struct {
	Name    string // with its unit
	Of      func(Turn) float64
	Lower   bool // is better
	NoRatio bool // the sides' numbers stand side by side, and no more
}

// Rate is operations a second.
func Rate() Figure {
	return Figure{Name: "a second", Of: func(t Turn) float64 { return float64(t.Operations) / t.Took.Seconds() }}
}

// Throughput is in 10⁶ bytes a second.
func Throughput() Figure {
	return Figure{Name: "MB/s", Of: func(t Turn) float64 { return float64(t.Bytes) / 1e6 / t.Took.Seconds() }}
}

// Median is the latency of half of the operations.
func Median(name string) Figure {
	return Figure{Name: name, Lower: true, Of: func(t Turn) float64 { return t.P50 }}
}

// Tail is the latency of 99 in 100.
func Tail() Figure {
	return Figure{Name: "p99, ms", Lower: true, Of: func(t Turn) float64 { return t.P99 }}
}

// Failures is how many operations failed in a turn.
func Failures() Figure {
	return Figure{Name: "failed", NoRatio: true, Of: func(t Turn) float64 { return float64(t.Failed) }}
}

// StoreRequests is the requests to S3 for each operation. What a server sends in the background is among them.
func StoreRequests() Figure {
	return Figure{Name: "S3 requests each", NoRatio: true, Of: func(t Turn) float64 {
		return float64(t.requests()) / float64(max(t.Operations, 1))
	}}
}

// StoreReads is how often S3 was asked for content in a turn.
func StoreReads() Figure {
	return Figure{Name: "GETs at S3", NoRatio: true, Of: func(t Turn) float64 { return float64(t.S3["GetObject"]) }}
}

// StoreBytes is what S3 sent in a turn that wrote nothing to it.
func StoreBytes() Figure {
	return Figure{Name: "MiB from S3", NoRatio: true, Of: func(t Turn) float64 { return float64(t.S3Bytes) / (1 << 20) }}
}

// Row is a figure of all sides.
type Row struct {
	Figure string `json:"figure"`
	Cells  []Cell `json:"cells"`
}

// Cell is a figure of one side.
type Cell struct {
	Side   string  `json:"side"`
	Absent string  `json:"absent,omitempty"`
	Failed int     `json:"failed,omitempty"`
	Value  *Spread `json:"value,omitempty"`
	Ratio  *Spread `json:"ratio,omitempty"` // by how much the first side is ahead of this one
}

// Spread is a number over the rounds.
type Spread struct {
	Median  float64 `json:"median"`
	Lowest  float64 `json:"lowest"`
	Highest float64 `json:"highest"`
}

// spread is nil without values.
func spread(values []float64) *Spread {
	n := len(values)
	if n == 0 {
		return nil
	}
	sorted := slices.Sorted(slices.Values(values))
	return &Spread{Median: (sorted[(n-1)/2] + sorted[n/2]) / 2, Lowest: sorted[0], Highest: sorted[n-1]}
}

func (f Figure) row(sides []Side, outcomes []Outcome) Row {
	row := Row{Figure: f.Name}
	for i, o := range outcomes {
		if only := sides[i].Only; only != "" && only != f.Name {
			continue
		}
		c := Cell{Side: o.Name, Absent: o.Absent, Failed: o.Failed, Value: spread(f.values(o))}
		if i > 0 && !f.NoRatio && o.Failed == 0 && outcomes[0].Failed == 0 {
			c.Ratio = spread(f.ratios(f.values(outcomes[0]), f.values(o)))
		}
		row.Cells = append(row.Cells, c)
	}
	return row
}

// values has one for each round, or none.
func (f Figure) values(o Outcome) (values []float64) {
	if o.Absent != "" {
		return nil
	}
	for _, t := range o.Turns {
		values = append(values, f.Of(t))
	}
	return values
}

func (f Figure) ratios(ours, theirs []float64) (ratios []float64) {
	if len(ours) != len(theirs) || slices.Contains(ours, 0) || slices.Contains(theirs, 0) {
		return nil
	}
	if f.Lower {
		ours, theirs = theirs, ours
	}
	for round := range ours {
		ratios = append(ratios, ours[round]/theirs[round])
	}
	return ratios
}
