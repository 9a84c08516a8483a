package tracing

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

const (
	protocolHTTP = "http/protobuf"
	protocolGRPC = "grpc"
)

// target is where spans are sent.
type target struct {
	protocol string
	url      *url.URL
}

// targetFromEnv returns the configured collector, or nil if tracing is off. The SDK would fall back to localhost if the
// endpoint is missing or invalid, so the endpoint is parsed here. Errors never quote it, because it may contain a password.
func targetFromEnv(getenv func(string) string) (*target, error) {
	get := func(name string) string { return strings.TrimSpace(getenv(name)) }
	variable := "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
	isBase := get(variable) == ""
	if isBase {
		variable = "OTEL_EXPORTER_OTLP_ENDPOINT"
	}
	exporters := strings.Split(strings.ReplaceAll(strings.ToLower(cmp.Or(get("OTEL_TRACES_EXPORTER"), "otlp")), " ", ""), ",")
	if get(variable) == "" || strings.EqualFold(get("OTEL_SDK_DISABLED"), "true") || slices.Contains(exporters, "none") {
		return nil, nil
	}
	if !slices.Contains(exporters, "otlp") {
		return nil, errors.New("OTEL_TRACES_EXPORTER: expected otlp or none")
	}
	protocol := strings.ToLower(cmp.Or(get("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"), get("OTEL_EXPORTER_OTLP_PROTOCOL"), protocolHTTP))
	if protocol != protocolHTTP && protocol != protocolGRPC {
		return nil, errors.New("OTEL_EXPORTER_OTLP_PROTOCOL and OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: expected http/protobuf or grpc")
	}
	u, err := url.Parse(get(variable))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, fmt.Errorf("%s: expected a URL that begins with http:// or https://, such as http://collector:4318", variable)
	}
	if u.User != nil || u.RawQuery != "" {
		return nil, fmt.Errorf("%s: a login or query in the URL is not supported; put credentials into OTEL_EXPORTER_OTLP_HEADERS", variable)
	}
	for _, name := range []string{"OTEL_BSP_MAX_QUEUE_SIZE", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "OTEL_BSP_SCHEDULE_DELAY"} {
		// The SDK panics on a negative size, and polls without a pause if the delay is not positive.
		if n, err := strconv.Atoi(cmp.Or(get(name), "1")); err != nil || n < 1 || n > 1_000_000 {
			return nil, fmt.Errorf("%s: expected a number from 1 to 1000000", name)
		}
	}
	if isBase && protocol == protocolHTTP {
		u = u.JoinPath("v1/traces")
	}
	return &target{protocol, u}, nil
}
