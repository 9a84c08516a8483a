// Package tracing exports OpenTelemetry traces over OTLP, and provides decorators that trace the metadata store and the
// layer store. The standard OTEL_* variables configure it. Package api starts a trace, and cluster/ledger continues it on
// the leader.
//
// # Guarantees
//
//   - Nothing is exported unless an endpoint is set. Without one, no decorator is installed.
//   - Clients can add only a limited number of requests per second to the sampling ratio.
//   - Ending a span never waits for the collector. A full queue drops spans.
//   - Close waits for the collector for at most half a second, and not at all if the last export failed.
//   - The decorators record no error messages, object keys or URLs, which may contain upload IDs and signatures.
//
// # Non-guarantees
//
//   - Spans are lost if the collector is unavailable for longer than the export timeout.
//   - Work that does not belong to a request, such as a leader job, is not traced.
package tracing

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/go-logr/logr/funcr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// flushTimeout is how long Close waits for the export of the last spans.
const flushTimeout = 500 * time.Millisecond

// Config configures tracing. All fields are required.
type Config struct {
	// Getenv reads the variables that enable tracing and select the endpoint, TLS files and sampler. The SDK reads the
	// other variables from the process's environment.
	Getenv func(string) string
	// Node is the node's name, and Release the version of the program.
	Node, Release string
	// Log receives messages about invalid variables and failed exports.
	Log *slog.Logger
}

// Tracing exports a node's spans. A nil *Tracing means that tracing is off, and all methods accept it.
type Tracing struct {
	provider *sdktrace.TracerProvider
	tracer   trace.Tracer
	exporter *exporter
}

// Open starts the export of spans, without contacting the collector. It returns nil if tracing is off or its variables are
// invalid. It replaces the process-wide logger and error handler of the OpenTelemetry libraries.
func Open(ctx context.Context, c Config) (*Tracing, error) {
	to, err := targetFromEnv(c.Getenv)
	if to == nil {
		return nil, err
	}
	sampler, err := samplerFromEnv(c.Getenv)
	if err != nil {
		return nil, err
	}
	redirectSDKLog(c.Log)
	exp, err := openExporter(ctx, to, c.Log)
	if err != nil {
		return nil, fmt.Errorf("create the OTLP exporter: %w", err)
	}
	// Later options take precedence. The only error is an invalid pair in OTEL_RESOURCE_ATTRIBUTES, which is omitted here
	// and which the provider reports.
	node, _ := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(attribute.String("service.name", "pontoon"),
		attribute.String("service.version", c.Release), attribute.String("service.instance.id", c.Node)), resource.WithFromEnv())
	provider := sdktrace.NewTracerProvider(sdktrace.WithResource(node), sdktrace.WithSampler(sampler),
		sdktrace.WithSpanProcessor(countingProcessor{sdktrace.NewBatchSpanProcessor(exp), &exp.ended}))
	c.Log.Info("exporting traces", "collector", to.url.Host, "protocol", to.protocol, "ratio", sampler.ratio)
	return &Tracing{provider: provider, tracer: provider.Tracer("github.com/pontoon-registry/pontoon"), exporter: exp}, nil
}

// redirectSDKLog sends the SDK's errors to log. It omits their arguments, in which the SDK quotes an invalid value of
// OTEL_EXPORTER_OTLP_HEADERS. It also omits errors about TLS files, which tlsFromEnv has loaded in more encodings.
func redirectSDKLog(log *slog.Logger) {
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("OpenTelemetry SDK error", "error", err) }))
	otel.SetLogger(funcr.New(func(_, text string) {
		if !strings.HasPrefix(text, `"msg"="create tls `) {
			log.Warn("OpenTelemetry SDK error", "error", text)
		}
	}, funcr.Options{RenderArgsHook: func([]any) []any { return nil }}))
}

// Tracer returns the node's tracer, or nil if tracing is off.
func (t *Tracing) Tracer() trace.Tracer {
	if t == nil {
		return nil
	}
	return t.tracer
}

// RegisterMetrics registers the counters of spans, if tracing is on.
func (t *Tracing) RegisterMetrics(m *metrics.Registry) error {
	if t == nil {
		return nil
	}
	return m.WatchTracing(func() metrics.TracingStats {
		exported := t.exporter.exported.Load() // first, so that it never exceeds Ended
		return metrics.TracingStats{Ended: t.exporter.ended.Load(), Exported: exported}
	})
}

// Run reports the results of exports as the health of a job, until ctx is done. It returns at once if tracing is off.
func (t *Tracing) Run(ctx context.Context) error {
	if t == nil {
		return nil
	}
	health.Schedule(ctx, time.Time{}, time.Time{})
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-t.exporter.results:
			health.Done(ctx, err, time.Time{})
		}
	}
}

// Close exports the queued spans and stops the export. It drops the spans that the collector does not accept in time.
func (t *Tracing) Close() {
	if t == nil {
		return
	}
	defer t.exporter.abort() // The SDK does not cancel an export when its shutdown times out.
	if t.exporter.failing.Load() {
		t.exporter.abort()
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil {
		t.exporter.log.Warn("the last spans were not exported", "error", err)
	}
}
