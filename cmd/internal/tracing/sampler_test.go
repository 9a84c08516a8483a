package tracing

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

func samplerEnv(name, arg string) func(string) string {
	return func(key string) string {
		return map[string]string{"OTEL_TRACES_SAMPLER": name, "OTEL_TRACES_SAMPLER_ARG": arg}[key]
	}
}

func TestSamplerVariables(t *testing.T) {
	for _, c := range []struct{ name, arg, want string }{
		{"", "", "ParentBased{root:TraceIDRatioBased{1}"},
		{"ParentBased_TraceIDRatio\r\n", " 0.05\r\n", "ParentBased{root:TraceIDRatioBased{0.05}"},
		{"traceidratio", "", "TraceIDRatioBased{1}"},
		{"always_off", "ignored", "TraceIDRatioBased{0}"},
		{"", "0.05", "OTEL_TRACES_SAMPLER_ARG has no effect"},
		{"parentbased_traceid_ratio", "0.05", "OTEL_TRACES_SAMPLER: expected"},
		{"traceidratio", "5%", "OTEL_TRACES_SAMPLER_ARG: expected"},
		{"traceidratio", "5", "OTEL_TRACES_SAMPLER_ARG: expected"},
		{"traceidratio", "NaN", "OTEL_TRACES_SAMPLER_ARG: expected"},
	} {
		var got string
		if s, err := samplerFromEnv(samplerEnv(c.name, c.arg)); err != nil {
			got = err.Error()
		} else {
			got = s.Description()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%q, %q: got %q, want %q", c.name, c.arg, got, c.want)
		}
	}
}

func TestClientsCannotForceUnlimitedSampling(t *testing.T) {
	request := []attribute.KeyValue{attribute.String("http.request.method", "GET")}
	for _, c := range []struct {
		name, sampler string
		attributes    []attribute.KeyValue
		// Of 10,000 spans in ten seconds, each flagEvery-th has a sampled parent.
		flagEvery, atLeast, atMost int
	}{
		{"flag", "parentbased_traceidratio", request, 1, 890, 900}, // 500 by the ratio, 200 by time, 200 as a burst
		{"chosen trace ID", "traceidratio", request, 10_000, 890, 900},
		{"no ratio", "parentbased_always_off", request, 1, 390, 400},
		{"proxy with the same ratio", "parentbased_traceidratio", request, 20, 500, 500},
		{"all requests", "", request, 1, 10_000, 10_000},
		{"forwarded commands", "parentbased_traceidratio", nil, 1, 10_000, 10_000},
	} {
		synctest.Test(t, func(t *testing.T) {
			arg := "0.05"
			if c.sampler == "" {
				arg = ""
			}
			s, err := samplerFromEnv(samplerEnv(c.sampler, arg))
			if err != nil {
				t.Fatal(err)
			}
			sampled := 0
			for i := range 10_000 {
				parent := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1},
					TraceFlags: trace.TraceFlags(0).WithSampled(i%c.flagEvery == 0)})
				result := s.ShouldSample(sdktrace.SamplingParameters{ParentContext: trace.ContextWithRemoteSpanContext(t.Context(), parent),
					TraceID: parent.TraceID(), Attributes: c.attributes})
				if result.Decision == sdktrace.RecordAndSample {
					sampled++
				}
				time.Sleep(time.Millisecond)
			}
			if sampled < c.atLeast || sampled > c.atMost {
				t.Errorf("%s: %d spans were sampled, want %d to %d", c.name, sampled, c.atLeast, c.atMost)
			}
		})
	}
}
