package tracing

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// Limits on the requests that clients can add to the sampling ratio, on each node.
const (
	extraPerSecond = 20
	extraBurst     = 200
)

// samplerFromEnv returns the configured sampler. The SDK would sample every request if a variable is invalid.
func samplerFromEnv(getenv func(string) string) (*limitedSampler, error) {
	name, arg := strings.ToLower(strings.TrimSpace(getenv("OTEL_TRACES_SAMPLER"))), strings.TrimSpace(getenv("OTEL_TRACES_SAMPLER_ARG"))
	if name == "" && arg != "" {
		return nil, errors.New("OTEL_TRACES_SAMPLER_ARG has no effect without a sampler; " +
			"also set OTEL_TRACES_SAMPLER=parentbased_traceidratio")
	}
	root, parentBased := strings.CutPrefix(cmp.Or(name, "parentbased_always_on"), "parentbased_")
	s := &limitedSampler{}
	switch root {
	case "always_off":
	case "always_on":
		s.ratio = 1
	case "traceidratio":
		var err error
		s.ratio, err = strconv.ParseFloat(cmp.Or(arg, "1"), 64)
		if valid := err == nil && s.ratio >= 0 && s.ratio <= 1; !valid { // NaN fails both comparisons
			return nil, errors.New("OTEL_TRACES_SAMPLER_ARG: expected a number from 0 to 1, such as 0.05")
		}
	default:
		return nil, errors.New("OTEL_TRACES_SAMPLER: " +
			"expected traceidratio, always_on or always_off, with or without the prefix parentbased_")
	}
	s.Sampler = sdktrace.TraceIDRatioBased(s.ratio)
	if parentBased {
		s.Sampler = sdktrace.ParentBased(s.Sampler)
	}
	return s, nil
}

// limitedSampler limits the sampling of requests that have a traceparent header. Without it, an anonymous client could
// have all its requests sampled: with the header's flag, or with a trace ID that the ratio selects.
type limitedSampler struct {
	sdktrace.Sampler
	ratio float64

	mu sync.Mutex
	// tokens is the number of requests that may still be sampled. Each request adds ratio, so that a proxy that samples
	// at the same ratio is not limited at any load.
	tokens  float64
	updated time.Time
}

// ShouldSample implements sdktrace.Sampler.
func (s *limitedSampler) ShouldSample(p sdktrace.SamplingParameters) sdktrace.SamplingResult {
	result := s.Sampler.ShouldSample(p)
	// A command that a follower forwards also has a remote parent, but the follower has already applied its limit.
	fromClient := trace.SpanContextFromContext(p.ParentContext).IsRemote() &&
		slices.ContainsFunc(p.Attributes, func(a attribute.KeyValue) bool { return a.Key == "http.request.method" })
	if !fromClient {
		return result
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.tokens, s.updated = min(s.tokens+s.ratio+now.Sub(s.updated).Seconds()*extraPerSecond, extraBurst), now
	if s.tokens < 1 {
		result.Decision = sdktrace.Drop
	} else if result.Decision == sdktrace.RecordAndSample {
		s.tokens--
	}
	return result
}
