package bench

import "slices"

// Figure is a metric that is computed from each turn and shown as a row of the table.
type Figure struct {
	Name    string // including the unit
	Of      func(Turn) float64
	Lower   bool // lower values are better
	NoRatio bool // show the values without ratios
}

// Rate returns the metric for operations per second.
func Rate() Figure {
	return Figure{Name: "a second", Of: func(t Turn) float64 { return float64(t.Operations) / t.Took.Seconds() }}
}

// Throughput returns the metric for megabytes (10⁶ bytes) per second.
func Throughput() Figure {
	return Figure{Name: "MB/s", Of: func(t Turn) float64 { return float64(t.Bytes) / 1e6 / t.Took.Seconds() }}
}

// Median returns the metric for median latency.
func Median(name string) Figure {
	return Figure{Name: name, Lower: true, Of: func(t Turn) float64 { return t.P50 }}
}

// CPUTime returns the metric for the CPU time of the side's processes per operation.
func CPUTime() Figure {
	return Figure{Name: "CPU each, ms", Lower: true, NoRatio: true, Of: func(t Turn) float64 {
		return 1000 * t.CPU / float64(max(t.Operations, 1))
	}}
}

// Tail returns the metric for 99th-percentile latency.
func Tail() Figure {
	return Figure{Name: "p99, ms", Lower: true, Of: func(t Turn) float64 { return t.P99 }}
}

// Failures returns the metric for failed operations per turn.
func Failures() Figure {
	return Figure{Name: "failed", NoRatio: true, Of: func(t Turn) float64 { return float64(t.Failed) }}
}

// PeakMemory returns the metric for the sum of the peak resident memory of a side's processes.
func PeakMemory() Figure {
	return Figure{Name: "peak MiB, all processes", NoRatio: true, Of: func(t Turn) float64 { return float64(t.Memory) / (1 << 20) }}
}

// PeakProcessMemory returns the metric for the peak resident memory of a side's largest process.
func PeakProcessMemory() Figure {
	return Figure{Name: "peak MiB, one process", NoRatio: true, Of: func(t Turn) float64 { return float64(t.ProcessMemory) / (1 << 20) }}
}

// Space returns the metric for the growth of a side's storage during a turn.
func Space() Figure {
	return Figure{Name: "MiB left in storage", NoRatio: true, Of: func(t Turn) float64 { return float64(t.Space) / (1 << 20) }}
}

// StoreRequests returns the metric for S3 requests per operation, including the server's background requests.
func StoreRequests() Figure {
	return Figure{Name: "S3 requests each", NoRatio: true, Of: func(t Turn) float64 {
		return float64(t.requests()) / float64(max(t.Operations, 1))
	}}
}

// StoreReads returns the metric for S3 GetObject requests per turn.
func StoreReads() Figure {
	return Figure{Name: "GETs at S3", NoRatio: true, Of: func(t Turn) float64 { return float64(t.S3["GetObject"]) }}
}

// StoreBytes returns the metric for MiB sent by S3. It is valid only for turns that write nothing to S3.
func StoreBytes() Figure {
	return Figure{Name: "MiB from S3", NoRatio: true, Of: func(t Turn) float64 { return float64(t.S3Bytes) / (1 << 20) }}
}

// Row holds one metric for all sides.
type Row struct {
	Figure string `json:"figure"`
	Cells  []Cell `json:"cells"`
}

// Cell holds one metric for one side.
type Cell struct {
	Side   string  `json:"side"`
	Absent string  `json:"absent,omitempty"`
	Failed int     `json:"failed,omitempty"`
	Value  *Spread `json:"value,omitempty"`
	Ratio  *Spread `json:"ratio,omitempty"` // the first side's advantage over this side
}

// Spread summarizes a value over all rounds.
type Spread struct {
	Median  float64 `json:"median"`
	Lowest  float64 `json:"lowest"`
	Highest float64 `json:"highest"`
}

// spread summarizes values. It returns nil if there are none.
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

// values returns the metric for each round, or nil if the side is absent.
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
