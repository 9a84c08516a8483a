package tracing

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// maxErrorBytes limits a logged export error, which includes the collector's response.
const maxErrorBytes = 1024

// exporter decorates an OTLP exporter. It counts spans, logs an outage once instead of for each batch, and can be aborted.
type exporter struct {
	sdktrace.SpanExporter
	log *slog.Logger
	// aborted is canceled by abort. It ends the running export and skips all later ones.
	aborted context.Context
	abort   context.CancelFunc
	// failing is true if the last export failed.
	failing         atomic.Bool
	ended, exported atomic.Uint64
}

func openExporter(ctx context.Context, to *target, log *slog.Logger) (_ *exporter, err error) {
	e := &exporter{log: log}
	if to.protocol == protocolGRPC {
		// Pings are sent only during an export, because a collector disconnects idle clients that send them.
		pings := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: outbound.PingInterval, Timeout: outbound.PingInterval / 2})
		options := []otlptracegrpc.Option{otlptracegrpc.WithEndpointURL(to.url.String()), otlptracegrpc.WithDialOption(pings)}
		if to.tls != nil {
			options = append(options, otlptracegrpc.WithTLSCredentials(credentials.NewTLS(to.tls)))
		}
		e.SpanExporter, err = otlptracegrpc.New(ctx, options...)
	} else {
		transport := outbound.Transport(nil)
		transport.Proxy, transport.ForceAttemptHTTP2, transport.TLSClientConfig = http.ProxyFromEnvironment, true, to.tls
		client := &http.Client{Transport: transport, Timeout: to.timeout}
		e.SpanExporter, err = otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(to.url.String()), otlptracehttp.WithHTTPClient(client),
			otlptracehttp.WithTLSClientConfig(to.tls)) // overrides TLS variables, which the SDK rejects for an http:// endpoint
	}
	if err != nil {
		return nil, err
	}
	e.aborted, e.abort = context.WithCancel(context.Background())
	return e, nil
}

// ExportSpans implements sdktrace.SpanExporter. It logs errors itself and always returns nil.
func (e *exporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	if e.aborted.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.aborted, cancel)()
	switch err := e.SpanExporter.ExportSpans(ctx, spans); {
	// The SDK returns an error of an internal type if the collector accepts all spans with a warning.
	case err == nil, strings.HasSuffix(err.Error(), " (0 spans rejected)"):
		e.exported.Add(uint64(len(spans)))
		if e.failing.Swap(false) {
			e.log.Info("traces are exported again")
		}
	case e.aborted.Err() == nil && !e.failing.Swap(true):
		e.log.Warn("traces cannot be exported; spans are dropped until the collector accepts them", "error", units.Shorten(err.Error(), maxErrorBytes))
	}
	return nil
}

// countingProcessor counts the spans that are offered to the queue, which does not report how many it drops.
type countingProcessor struct {
	sdktrace.SpanProcessor
	ended *atomic.Uint64
}

// OnEnd implements sdktrace.SpanProcessor.
func (p countingProcessor) OnEnd(span sdktrace.ReadOnlySpan) {
	p.ended.Add(1)
	p.SpanProcessor.OnEnd(span)
}
