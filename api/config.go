package api

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"golang.org/x/net/http/httpguts"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/meta"

	"github.com/pontoon-registry/pontoon/meta/field"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// Config configures a Server. The zero value of a field selects its default. Names in parentheses are keys in the
// configuration file.
type Config struct {
	// Addr is the host:port of the registry listener. The default is 127.0.0.1:5000. See [Exposure] for other addresses
	// than loopback.
	Addr string
	// Network is the network of Addr: tcp, tcp4 or tcp6. The default is tcp.
	Network string
	// Listener, if set, is used instead of Addr. Run closes it.
	Listener net.Listener
	// DebugAddr is the host:port of the debug listener, which serves detailed health, metrics and state. The default is
	// 127.0.0.1:5001, and "none" disables the listener. It has no authentication, and it reveals project names and sizes.
	DebugAddr string
	// MetricsPath is a second path, besides /metrics, at which the debug listener serves metrics
	// (http.debug.prometheus.path). The value "none" disables both paths.
	MetricsPath string
	// DebugListener, if set, is used instead of DebugAddr. Run closes it.
	DebugListener net.Listener
	// OnListen, if set, is called once by Run before the first request is served. It receives the addresses of both
	// listeners. The debug address is nil if that listener is disabled.
	OnListen func(registry, debug net.Addr)

	// Handler serves /v2 and the paths below it. It is required.
	Handler http.Handler
	// Mounts maps path prefixes, such as "/pontoon.admin.v1.", to additional handlers of the registry listener. The
	// longest prefix wins. The server does not authenticate these requests; [AllowFrom] restricts them by address.
	Mounts map[string]http.Handler

	// Health provides the results for the health endpoints. It is required; see [NewHealth].
	Health *Health
	// Metrics records the server's metrics and is served by the debug listener. It is required.
	Metrics *metrics.Registry
	// Log receives the access log and messages about slow requests, panics and TLS reloads. By default they are
	// discarded.
	Log *slog.Logger
	// AccessLogOff disables the log line for each request (log.accesslog.disabled).
	AccessLogOff bool
	// Tracer, if set, records a span for each request of the registry listener, except health checks.
	Tracer trace.Tracer
	// Audit, if set, receives the audit records of pulls, logins and rejected requests. It must not block.
	Audit func(*auditv1.Record)
	// OnDenial, if set together with Audit, receives the record of each failed request before Audit does. subject is the
	// sender, or the existing account that a failed login named, and may be empty. It must not block or modify the record.
	OnDenial func(subject string, record *auditv1.Record, failure *meta.Error)
	// Pulls, if set, is notified of each successful pull.
	Pulls Pulls
	// SlowRequest is the threshold above which a request is logged as slow, with its phases. Time spent waiting for the
	// client does not count. The default is 2s. A negative value disables this log.
	SlowRequest time.Duration

	// TLS enables TLS on the registry listener. If it is nil, the listener serves plain HTTP; see [Exposure].
	TLS *TLSConfig
	// H2C makes a listener without TLS also accept HTTP/2 with prior knowledge (http.h2c.enabled).
	H2C bool
	// Headers are set on every response of the registry listener before the handler runs (http.headers).
	Headers http.Header
	// Host is the registry's external URL, such as https://registry.example.com (http.host). If it is empty, Location
	// headers are relative.
	Host string
	// RelativeURLs keeps Location headers relative even if Host is set (http.relativeurls).
	RelativeURLs bool
	// Prefix is the value of http.prefix. Path prefixes are not supported, so it must be "" or "/".
	Prefix string
	// ProxyTrusted lists the address ranges that may identify the client with a PROXY protocol header, version 1 or 2.
	// The header is optional from these ranges and is not parsed from other addresses. Any host in these ranges can claim
	// any address. So can the clients of a load balancer in these ranges that does not send the header itself.
	ProxyTrusted []netip.Prefix
	// ForwardedTrusted lists the address ranges of HTTP proxies whose X-Forwarded-For header is trusted. Addresses that
	// are also in ProxyTrusted are excluded, because a TCP load balancer passes its clients' headers through. Any host in
	// these ranges can claim any address.
	ForwardedTrusted []netip.Prefix

	// HeaderTimeout limits the PROXY header, the TLS handshake and the request header separately. The default is 10s, and
	// the range is 1s to 5m.
	HeaderTimeout time.Duration
	// IdleTimeout is how long a connection may wait for its next request. The default is 2m, and the range is 1s to 1h.
	IdleTimeout time.Duration
	// IdleBody is how long a layer upload, a layer download or a tag list may make no progress. The default is
	// oci.Silence (15m), and the range is 1s to 1h. A short value aborts pushes over bad links, and from builders that
	// start several uploads at once.
	//
	// At most MaxConnections/16 transfers, between 8 and 512, may be stalled for more than a minute. Beyond that limit,
	// the transfer that has been stalled longest is aborted.
	IdleBody time.Duration
	// RequestTimeout limits a request that neither transfers a layer nor lists tags, such as a manifest or referrers
	// request. It includes the body, so it must allow a 4 MiB manifest to cross the slowest link. The default is 60s, and
	// the range is 1s to 1h.
	RequestTimeout time.Duration
	// MaxHeaderBytes is the maximum size of a request header. The default is 64 KiB, and the range is 4 KiB to 1 MiB.
	MaxHeaderBytes int
	// MaxConnections limits the open connections of the registry listener. Additional connections wait in the kernel's
	// accept queue. Each connection uses a file descriptor and about 20 KiB. The default is 8192, and the range is 16 to
	// 1,000,000.
	MaxConnections int

	// HTTP2Memory limits the memory, in bytes, for unread request bodies on HTTP/2 connections with TLS. Each such
	// connection reserves 8 MiB. Once all of it is reserved, new connections use HTTP/1.1. The default is 128 MiB, and
	// the maximum is 1 TiB.
	HTTP2Memory int64
	// DrainDelay is how long the server keeps accepting connections after its context is done, so that load balancers
	// first notice that it is not ready. If the delay is too short, they send requests to a closed port. The default is
	// 5s, and the maximum is 5m. A negative value means no delay.
	DrainDelay time.Duration
	// DrainTimeout is how long the server waits for in-flight requests after DrainDelay before it aborts them
	// (http.draintimeout). The default is 60s, and the maximum is 24h.
	DrainTimeout time.Duration
}

const (
	kib = 1 << 10
	mib = 1 << 20
	// disabled is the value of DebugAddr or MetricsPath that turns the feature off.
	disabled = "none"
	// metricsPath is the default scrape path of Prometheus.
	metricsPath = "/metrics"
)

// withDefaults returns c with each zero field set to its default.
func (c Config) withDefaults() Config {
	c.Addr = orDefault(c.Addr, "127.0.0.1:5000")
	c.Network = orDefault(c.Network, "tcp")
	c.DebugAddr = orDefault(c.DebugAddr, "127.0.0.1:5001")
	c.SlowRequest = orDefault(c.SlowRequest, 2*time.Second)
	c.HeaderTimeout = orDefault(c.HeaderTimeout, 10*time.Second)
	c.IdleTimeout = orDefault(c.IdleTimeout, 2*time.Minute)
	c.IdleBody = orDefault(c.IdleBody, oci.Silence)
	c.RequestTimeout = orDefault(c.RequestTimeout, time.Minute)
	c.MaxHeaderBytes = orDefault(c.MaxHeaderBytes, 64*kib)
	c.MaxConnections = orDefault(c.MaxConnections, 8192)
	c.HTTP2Memory = orDefault(c.HTTP2Memory, 128*mib)
	c.DrainDelay = max(orDefault(c.DrainDelay, 5*time.Second), 0)
	c.DrainTimeout = orDefault(c.DrainTimeout, time.Minute)
	c.Log = orDefault(c.Log, slog.New(slog.DiscardHandler))
	return c
}

func orDefault[T comparable](v, def T) T {
	var zero T
	if v == zero {
		return def
	}
	return v
}

// Base returns the URL prefix for Location headers, or "" if they are relative.
func (c Config) Base() string {
	if c.RelativeURLs {
		return ""
	}
	return strings.TrimSuffix(c.Host, "/")
}

// Validate returns an error that lists each invalid field, by its key in the configuration file if it has one.
func (c Config) Validate() error {
	c = c.withDefaults()
	errs := []error{
		checkRequired("Handler", c.Handler != nil),
		checkRequired("Health", c.Health != nil),
		checkRequired("Metrics", c.Metrics != nil),
		c.validateAddrs(),
		c.validateMetricsPath(),
		c.validateHost(),
		c.validateHeaders(),
		checkRange("http.headertimeout", c.HeaderTimeout, time.Second, 5*time.Minute),
		checkRange("http.idletimeout", c.IdleTimeout, time.Second, time.Hour),
		checkRange("http.idlebody", c.IdleBody, time.Second, time.Hour),
		checkRange("http.requesttimeout", c.RequestTimeout, time.Second, time.Hour),
		checkRange("http.maxheaderbytes", c.MaxHeaderBytes, 4*kib, mib),
		checkRange("http.maxconnections", c.MaxConnections, 16, 1_000_000),
		checkRange("HTTP2Memory", c.HTTP2Memory, 0, 1<<40),
		checkRange("http.draindelay", c.DrainDelay, 0, 5*time.Minute),
		checkRange("http.draintimeout", c.DrainTimeout, 0, 24*time.Hour),
	}
	for prefix, h := range c.Mounts {
		if !strings.HasPrefix(prefix, "/") || strings.HasPrefix(prefix, "/v2") || prefix == "/" || h == nil {
			errs = append(errs, fmt.Errorf("mount %q: expected a handler and a path outside /v2 that begins with /", prefix))
		}
	}
	for _, p := range c.ProxyTrusted {
		if !p.IsValid() {
			errs = append(errs, field.Errorf("http.proxyprotocol", "an address range is empty"))
		}
	}
	for _, p := range c.ForwardedTrusted {
		if !p.IsValid() {
			errs = append(errs, field.Errorf("http.forwarded", "an address range is empty"))
		}
	}
	if c.TLS != nil {
		errs = append(errs, c.TLS.Validate())
	}
	return errors.Join(errs...)
}

func (c Config) validateAddrs() error {
	if c.Listener == nil {
		if _, _, err := net.SplitHostPort(c.Addr); err != nil {
			return field.Sentencef("http.addr", "%q: expected host:port: %w", c.Addr, err)
		}
	}
	if c.DebugListener == nil && c.DebugAddr != disabled {
		if _, _, err := net.SplitHostPort(c.DebugAddr); err != nil {
			return field.Sentencef("http.debug.addr", "%q: expected host:port or none: %w", c.DebugAddr, err)
		}
	}
	return nil
}

// validateMetricsPath rejects a malformed path, and a path that the debug listener already uses.
func (c Config) validateMetricsPath() error {
	p := c.MetricsPath
	if p == "" || p == disabled || p == metricsPath {
		return nil
	}
	if !strings.HasPrefix(p, "/") || path.Clean(p) != p || strings.ContainsAny(p, "{}%? ") || isReservedDebugPath(p) {
		return field.Sentencef("http.debug.prometheus.path", "%q: expected an unused path such as %s", p, metricsPath)
	}
	return nil
}

func (c Config) validateHost() error {
	if c.Prefix != "" && c.Prefix != "/" {
		return field.Sentencef("http.prefix",
			"%q: not supported, the registry is always served at /v2/; give it a host name of its own", c.Prefix)
	}
	if c.Host == "" {
		return nil
	}
	u, err := url.Parse(c.Host)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" ||
		strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil {
		return field.Sentencef("http.host", "%q: expected http:// or https://, a host name, and nothing after it", c.Host)
	}
	return nil
}

// isReservedHeader reports whether the server sets the header itself. A configured value would break the framing of
// responses or contradict them.
func isReservedHeader(name string) bool {
	switch http.CanonicalHeaderKey(name) {
	case "Connection", "Content-Length", "Transfer-Encoding", "Trailer", "Upgrade", "Keep-Alive", "Te", "Date",
		"Content-Type", "Content-Range", "Content-Encoding", "Location", "Etag", "Www-Authenticate",
		"Docker-Content-Digest", "Server-Timing", "X-Request-Id":
		return true
	}
	return false
}

func (c Config) validateHeaders() error {
	for name, values := range c.Headers {
		if !httpguts.ValidHeaderFieldName(name) {
			return field.Errorf("http.headers", "%q is not a header name", name)
		}
		if isReservedHeader(name) {
			return field.Errorf("http.headers", "%s is set by the registry itself", name)
		}
		for _, v := range values {
			if !httpguts.ValidHeaderFieldValue(v) {
				return field.Errorf("http.headers", "the value of %s has control characters", name)
			}
		}
	}
	return nil
}

func checkRequired(field string, isSet bool) error {
	if isSet {
		return nil
	}
	return fmt.Errorf("api config: %s is required", field)
}

func checkRange[T int | int64 | time.Duration](key string, v, lo, hi T) error {
	if v >= lo && v <= hi {
		return nil
	}
	return field.Errorf(key, "%v is not between %v and %v", v, lo, hi)
}
