package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta/field"
)

const (
	maxRedirects = 5
	// maxDrainBytes is how much of a response body is read and discarded so that the connection can be reused.
	maxDrainBytes = 4 << 10
)

// outcome is the result of a request. status is 0 if there was no response. summary never quotes the receiver (NOTIFY-6).
type outcome struct {
	accepted bool
	status   int
	summary  string
}

func (o outcome) isThrottled() bool {
	return o.status == http.StatusTooManyRequests || o.status == http.StatusServiceUnavailable
}

// rejectsEvent reports whether the status code indicates a problem with the event itself.
func (o outcome) rejectsEvent() bool {
	return o.status == http.StatusBadRequest || o.status == http.StatusRequestEntityTooLarge || o.status == http.StatusUnprocessableEntity
}

// checkRedirect follows only redirects that preserve the body, and never from HTTPS to HTTP. Once a redirect has left the
// receiver's host and port, it removes the custom headers, which may be secret, and the signature, which could be
// replayed.
func checkRedirect(next *http.Request, via []*http.Request) error {
	if next.Method != http.MethodPost {
		return http.ErrUseLastResponse
	}
	if len(via) > maxRedirects || (via[len(via)-1].URL.Scheme == "https" && next.URL.Scheme != "https") {
		return errRedirect
	}
	next.Header.Del("Referer") // it would disclose the URL (NOTIFY-6)
	if slices.ContainsFunc(via, func(r *http.Request) bool { return !strings.EqualFold(r.URL.Host, next.URL.Host) }) {
		maps.DeleteFunc(next.Header, func(name string, _ []string) bool {
			return name != "Content-Type" && name != "User-Agent" && name != "Pontoon-Event"
		})
	}
	return nil
}

var errRedirect = errors.New("redirected too often, or from https to http")

func (n *Notifier) send(ctx context.Context, h *hook, m payload.Message) outcome {
	status, retryAfter, err := n.post(ctx, h, m)
	o := outcome{status: status, summary: strings.TrimSpace(fmt.Sprintf("responded with %d %s", status, http.StatusText(status)))}
	if err != nil {
		o.summary = describeError(err, h.Timeout)
	}
	n.pacer.postpone(h, retryAfter)
	o.accepted = status/100 == 2 || (status/100 == 3 && isConfigured(h.row)) // as in distribution
	if o.accepted {
		n.delivered.Add(1)
	} else {
		n.failed.Add(1)
	}
	return o
}

func (n *Notifier) post(ctx context.Context, h *hook, m payload.Message) (status int, retryAfter time.Duration, err error) {
	select {
	case n.requests <- struct{}{}:
		defer func() { <-n.requests }()
	case <-ctx.Done():
		return 0, 0, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	header, body, err := payload.Write(h.row.GetFormat(), h.secret, m)
	if err != nil {
		return 0, 0, err
	}
	endpoint := h.Endpoint
	if e, ok := n.renewed.Load(h.row.GetName()); ok {
		endpoint = e.(Endpoint) // the map holds only Endpoints
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint.URL, bytes.NewReader(body))
	if err != nil {
		return 0, 0, err
	}
	req.Close = h.Timeout > outbound.ResponseTimeout // a dead connection would delay the next delivery for the whole timeout
	req.Header = header
	for name, values := range endpoint.Headers {
		req.Header[http.CanonicalHeaderKey(name)] = values
	}
	client := n.filtered
	if isConfigured(h.row) {
		client, req.Host = n.direct, cmp.Or(req.Header.Get("Host"), req.Host)
	} else if h.row.GetOptions().GetHttpProxy() {
		client = n.proxied
	}
	res, err := client.Do(req)
	if err != nil {
		return 0, 0, err
	}
	defer func() { _ = res.Body.Close() }()              // the body is only read
	_, _ = io.CopyN(io.Discard, res.Body, maxDrainBytes) // only the status matters
	return res.StatusCode, job.RetryAfter(res.Header.Get("Retry-After")), nil
}

// describeError describes a failed request without quoting err. Errors of net/http contain the URL, and the response of a
// server that does not speak HTTP.
func describeError(err error, timeout time.Duration) string {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "proxyconnect" {
		return "cannot connect to the HTTP proxy: " + strings.ReplaceAll(describeError(op.Err, timeout), "receiver", "proxy")
	}
	if rejection, ok := errors.AsType[egress.ProxyRejection](err); ok {
		return rejection.Error()
	}
	for _, known := range []error{egress.ErrForbidden, errRedirect} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	var errno syscall.Errno
	switch {
	case errors.As(err, new(*net.DNSError)):
		return "the name of the receiver does not resolve"
	case errors.Is(err, http.ErrSchemeMismatch), errors.As(err, new(tls.RecordHeaderError)):
		return "the receiver does not use TLS on that port: check the port, or use http://"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "the receiver's certificate has expired, is for another name, or is signed by a CA that the node does not trust"
	case errors.Is(err, context.DeadlineExceeded), os.IsTimeout(err):
		return fmt.Sprintf("no response within %v", timeout)
	case errors.As(err, &errno):
		return errno.Error()
	}
	return "the connection closed without an HTTP response"
}

// CheckTarget returns an error if the URL or the headers cannot be used in a request. The error quotes neither.
func CheckTarget(address string, headers map[string][]string) error {
	if u, err := url.Parse(address); err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return errors.New("expected a URL that begins with https:// or http:// and a host")
	}
	for name, values := range headers {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(strings.Join(values, "")) {
			return errHeader
		}
	}
	return nil
}

var errHeader = field.Prefixf("headers", "", "expected each header as `Name: value`, in one line and without spaces in the name")
