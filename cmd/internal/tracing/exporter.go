package tracing

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"sync/atomic"
	"time"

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

// The delay before a batch is sent again after a failed connection doubles from minRetryDelay to maxRetryDelay. maxRetryTime ends
// the retries even if OTEL_BSP_EXPORT_TIMEOUT does not.
const minRetryDelay, maxRetryDelay, maxRetryTime = 250 * time.Millisecond, 4 * time.Second, time.Minute

// exporter decorates an OTLP exporter. It counts spans, logs an outage once instead of for each batch, and can be aborted.
type exporter struct {
	sdktrace.SpanExporter
	log *slog.Logger
	// aborted is canceled by abort. It ends the running export and skips all later ones.
	aborted context.Context
	abort   context.CancelFunc
	// failing is true if the last export failed.
	failing atomic.Bool
	// rejecting is true if the collector has rejected some spans of the last export.
	rejecting       atomic.Bool
	ended, exported atomic.Uint64
	// results holds the result of the last export until Tracing.Run reports it.
	results chan error
}

func openExporter(ctx context.Context, to *target, log *slog.Logger) (_ *exporter, err error) {
	e := &exporter{log: log, results: make(chan error, 1)}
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
	began := time.Now()
	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		err := e.SpanExporter.ExportSpans(ctx, spans)
		e.record(int64(len(spans)), err)
		if !isConnectionError(err) || time.Since(began) >= maxRetryTime {
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(delay/2 + rand.N(delay)):
		}
	}
}

// isConnectionError reports whether an HTTP request got no response. The SDK does not retry it, although OTLP recommends that
// (https://opentelemetry.io/docs/specs/otlp/#otlphttp-connection).
func isConnectionError(err error) bool {
	return errors.As(err, new(*url.Error)) && !errors.As(err, new(*tls.CertificateVerificationError))
}

// record counts, logs and publishes the result of one attempt to export spans.
func (e *exporter) record(spans int64, err error) {
	rejected, partial := rejectedSpans(err)
	var problem error
	switch {
	case err == nil, partial && rejected < spans:
		e.exported.Add(uint64(spans - rejected))
		wasFailing, wasRejecting := e.failing.Swap(false), e.rejecting.Swap(rejected > 0)
		if wasFailing {
			e.log.Info("traces are exported again")
		}
		if rejected > 0 && !wasRejecting {
			e.log.Warn("the collector rejects some spans", "error", units.Shorten(err.Error(), maxErrorBytes))
		}
	case e.aborted.Err() != nil:
		return
	default:
		problem = errors.New("traces cannot be exported: the node's log has the reason") // a response may quote secret headers
		if failure, ok := errors.AsType[*net.OpError](err); ok {
			problem = fmt.Errorf("traces cannot be exported: %w", failure)
		}
		wasFailing := e.failing.Swap(true)
		if !wasFailing {
			e.log.Warn("traces cannot be exported; spans are dropped until the collector accepts them",
				"error", units.Shorten(err.Error(), maxErrorBytes))
		}
	}
	select {
	case <-e.results: //nolint:errcheck // the new result replaces it
	default:
	}
	e.results <- problem // the SDK exports one batch at a time, so there is room
}

// rejectedSpans returns the count in an OTLP partial success. It needs reflection, because each of the SDK's exporters returns its
// own internal error type.
func rejectedSpans(err error) (n int64, partial bool) {
	switch wrapper := err.(type) { //nolint:errorlint // errors.As cannot name an internal type
	case interface{ Unwrap() error }:
		return rejectedSpans(wrapper.Unwrap())
	case interface{ Unwrap() []error }:
		return rejectedSpans(wrapper.Unwrap()[0])
	}
	value := reflect.ValueOf(err)
	if value.Kind() != reflect.Struct {
		return 0, false
	}
	count := value.FieldByName("RejectedItems")
	if !count.CanInt() {
		return 0, false
	}
	return max(0, count.Int()), true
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
