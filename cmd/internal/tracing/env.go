package tracing

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	protocolHTTP = "http/protobuf"
	protocolGRPC = "grpc"
	// defaultTimeout is the default of OTEL_EXPORTER_OTLP_TIMEOUT.
	defaultTimeout = 10 * time.Second
)

// target is where spans are sent.
type target struct {
	protocol string
	url      *url.URL
	// tls is nil if the URL's scheme is http.
	tls *tls.Config
	// timeout limits one HTTP request.
	timeout time.Duration
}

// exporterVariable returns the name and value of OTEL_EXPORTER_OTLP_TRACES_<suffix> if it is set, and otherwise of
// OTEL_EXPORTER_OTLP_<suffix>.
func exporterVariable(getenv func(string) string, suffix string) (name, value string) {
	name = "OTEL_EXPORTER_OTLP_TRACES_" + suffix
	if strings.TrimSpace(getenv(name)) == "" {
		name = "OTEL_EXPORTER_OTLP_" + suffix
	}
	return name, strings.TrimSpace(getenv(name))
}

// targetFromEnv returns the configured collector, or nil if tracing is off. The SDK would fall back to localhost if the
// endpoint is missing or invalid, so the endpoint is parsed here. Errors never quote it, because it may contain a password.
func targetFromEnv(getenv func(string) string) (*target, error) {
	get := func(name string) string { return strings.TrimSpace(getenv(name)) }
	variable, endpoint := exporterVariable(getenv, "ENDPOINT")
	exporters := strings.Split(strings.ReplaceAll(strings.ToLower(cmp.Or(get("OTEL_TRACES_EXPORTER"), "otlp")), " ", ""), ",")
	if endpoint == "" || strings.EqualFold(get("OTEL_SDK_DISABLED"), "true") || slices.Contains(exporters, "none") {
		return nil, nil
	}
	if !slices.Contains(exporters, "otlp") {
		return nil, errors.New("OTEL_TRACES_EXPORTER: expected otlp or none")
	}
	protocolVariable, protocol := exporterVariable(getenv, "PROTOCOL")
	protocol = strings.ToLower(cmp.Or(protocol, protocolHTTP))
	if protocol != protocolHTTP && protocol != protocolGRPC {
		return nil, fmt.Errorf("%s: expected http/protobuf or grpc", protocolVariable)
	}
	u, err := url.Parse(endpoint)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
		return nil, fmt.Errorf("%s: expected a URL that begins with http:// or https://, such as http://collector:4318", variable)
	}
	if u.User != nil || u.RawQuery != "" {
		return nil, fmt.Errorf("%s: a login or query in the URL is not supported; put credentials into OTEL_EXPORTER_OTLP_HEADERS",
			variable)
	}
	for _, name := range []string{"OTEL_BSP_MAX_QUEUE_SIZE", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "OTEL_BSP_SCHEDULE_DELAY"} {
		// The SDK panics on a negative size, and polls without a pause if the delay is not positive.
		if n, err := strconv.Atoi(cmp.Or(get(name), "1")); err != nil || n < 1 || n > 1_000_000 {
			return nil, fmt.Errorf("%s: expected a number from 1 to 1000000", name)
		}
	}
	if variable == "OTEL_EXPORTER_OTLP_ENDPOINT" && protocol == protocolHTTP {
		u = u.JoinPath("v1/traces")
	}
	if protocol == protocolGRPC && u.Scheme == "http" && u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), "80") // gRPC would use port 443
	}
	tlsConfig, err := tlsFromEnv(getenv, u.Scheme)
	if err != nil {
		return nil, err
	}
	return &target{protocol, u, tlsConfig, timeoutFromEnv(getenv)}, nil
}

// timeoutFromEnv returns the export timeout, which the SDK applies only to its own HTTP client. The SDK reports an invalid value.
func timeoutFromEnv(getenv func(string) string) time.Duration {
	_, value := exporterVariable(getenv, "TIMEOUT")
	milliseconds, err := strconv.Atoi(value)
	if err != nil {
		return defaultTimeout
	}
	return time.Duration(milliseconds) * time.Millisecond
}
