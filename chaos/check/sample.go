package check

import (
	"net/http"
	"time"
)

// Sample holds the fields of a request that availability statistics need. It is small because a long run has millions.
type Sample struct {
	Class   string
	Outcome Outcome
	Writes  bool
	Status  int16
	Call    time.Duration
	Return  time.Duration
}

// sampleOf returns the sample for o. It reports false for operations on a lock's register, which is part of the test
// suite.
func sampleOf(o *Operation) (Sample, bool) {
	s := Sample{Class: o.Class, Outcome: o.Outcome, Writes: o.isWrite(), Status: int16(o.Status), Call: o.Call, Return: o.Return}
	return s, o.Kind != GuardWrite && o.Kind != GuardRead
}

// SamplesOf returns the samples that a History would record for ops.
func SamplesOf(ops []Operation) []Sample {
	var samples []Sample
	for i := range ops {
		if s, ok := sampleOf(&ops[i]); ok {
			samples = append(samples, s)
		}
	}
	return samples
}

// failed reports whether the client got no usable response. A rejection other than 429 is usable, as is "not found".
func (s *Sample) failed() bool {
	return s.Outcome == Unknown || s.Status == http.StatusTooManyRequests
}
