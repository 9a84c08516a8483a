package scan

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// The media types and properties of https://github.com/goharbor/pluggable-scanner-spec.
const (
	typeMetadata  = "application/vnd.scanner.adapter.metadata+json; version=1.0"
	typeRequest   = "application/vnd.scanner.adapter.scan.request+json; version=1.0"
	typeResponse  = "application/vnd.scanner.adapter.scan.response+json; version=1.0"
	typeReport    = "application/vnd.security.vulnerability.report; version=1.1"
	typeOldReport = "application/vnd.scanner.adapter.vuln.report.harbor+json; version=1.0"

	propertyDatabase      = "harbor.scanner-adapter/vulnerability-database-updated-at"
	propertyNextUpdate    = "harbor.scanner-adapter/vulnerability-database-next-update-at"
	propertyAuthorization = "harbor.scanner-adapter/registry-authorization-type"
)

const (
	// requestTimeout limits a request to an adapter, and metadataTimeout the health check. No request blocks until a scan
	// has finished.
	requestTimeout, metadataTimeout = time.Minute, 5 * time.Second
	// The delay between polls for a report grows from minReportPoll to maxReportPoll. An adapter may choose the delay,
	// but only up to maxReportPoll, because a tag update may be waiting.
	minReportPoll, maxReportPoll = 250 * time.Millisecond, 5 * time.Second
	// maxRetries is the number of consecutive transient request failures that a scan tolerates.
	maxRetries = 3
)

// adapter is the driver for scanners that implement Harbor's adapter API, versions 1.0 to 1.2.
type adapter struct {
	Scanner
	transport *http.Transport
	// bearer forces bearer tokens, because the registry would send a password to an external token server that does not
	// know it.
	bearer bool
}

// loadCA makes CAFile, if set, the only trusted root for the adapter.
func (a *adapter) loadCA() error {
	if a.CAFile == "" {
		return nil
	}
	pem, err := os.ReadFile(a.CAFile)
	if err != nil {
		return err
	}
	a.transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	if err := pemfile.AddTo(a.transport.TLSClientConfig.RootCAs, pem); err != nil {
		return fmt.Errorf("%s %w", a.CAFile, err)
	}
	return nil
}

func (a *adapter) info(ctx context.Context) (scannerInfo, error) {
	var metadata struct {
		Scanner      product
		Capabilities []struct {
			Type     string
			Consumes []string `json:"consumes_mime_types"`
			Produces []string `json:"produces_mime_types"`
		}
		Properties map[string]string
	}
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	r, err := a.call(ctx, "/metadata", typeMetadata, nil, maxMetadata)
	if err == nil {
		err = r.decodeInto(&metadata, http.StatusOK)
	}
	if err != nil {
		return scannerInfo{}, fmt.Errorf("get scanner metadata: %w", err)
	}
	// As in Harbor, an adapter that specifies no authorization type gets Basic authentication.
	out := scannerInfo{
		product: metadata.Scanner.String(),
		bearer:  a.bearer || strings.EqualFold(metadata.Properties[propertyAuthorization], "Bearer"),
	}
	out.database, _ = time.Parse(time.RFC3339, metadata.Properties[propertyDatabase]) // the property is optional
	if !out.database.IsZero() {
		out.updateDue = out.database.Add(day)
	}
	next, err := time.Parse(time.RFC3339, metadata.Properties[propertyNextUpdate])
	if err == nil && next.After(out.database) && next.Before(out.updateDue) {
		out.updateDue = next
	}
	for _, wanted := range []string{typeReport, typeOldReport} {
		for _, c := range metadata.Capabilities {
			isWanted := func(t string) bool { return sameType(t, wanted) }
			if cmp.Or(c.Type, "vulnerability") == "vulnerability" && slices.ContainsFunc(c.Produces, isWanted) {
				out.produces, out.consumes = wanted, append(out.consumes, c.Consumes...)
			}
		}
		if len(out.consumes) > 0 {
			return out, nil
		}
	}
	return scannerInfo{}, fmt.Errorf("the scanner offers no vulnerability report: expected a capability that produces %q or %q",
		typeReport, typeOldReport)
}

func sameType(a, b string) bool {
	kind, parameters, err := mime.ParseMediaType(a)
	return err == nil && mime.FormatMediaType(kind, parameters) == b
}

func (a *adapter) scan(ctx context.Context, info scannerInfo, t target) (result, error) {
	request, err := json.Marshal(map[string]any{
		"registry":             map[string]string{"url": t.registry.String(), "authorization": t.authorization(info.bearer)},
		"artifact":             map[string]string{"repository": t.repository, "digest": t.digest.String(), "mime_type": t.mediaType},
		"enabled_capabilities": []map[string]any{{"type": "vulnerability", "produces_mime_types": []string{info.produces}}},
	})
	if err != nil {
		return result{}, err
	}
	var accepted struct{ ID string }
	r, err := a.call(ctx, "/scan", typeResponse, request, maxMetadata)
	for retries := 0; retries < maxRetries && r.isTransient() && pace.Sleep(ctx, time.Second<<retries); retries++ {
		r, err = a.call(ctx, "/scan", typeResponse, request, maxMetadata)
	}
	if err == nil {
		err = r.decodeInto(&accepted, http.StatusAccepted)
	}
	if err == nil && (strings.Trim(accepted.ID, ".") == "" || len(accepted.ID) > 4096) {
		err = errors.New("the response has no scan id")
	}
	if err != nil {
		return result{}, fmt.Errorf("request a scan: %w", err)
	}
	var report harborReport
	if r, err = a.pollReport(ctx, "/scan/"+url.PathEscape(accepted.ID)+"/report", info.produces); err == nil {
		err = r.decodeInto(&report, http.StatusOK)
	}
	if err != nil {
		return result{}, fmt.Errorf("get the report: %w", err)
	}
	return report.result(t)
}

// pollReport polls until the status is not 302. In this API, 302 means "not ready yet" and is not a redirect.
func (a *adapter) pollReport(ctx context.Context, path, accept string) (response, error) {
	for pause, next, retries := minReportPoll, minReportPoll, 0; pace.Sleep(ctx, next); {
		r, err := a.call(ctx, path, accept, nil, maxReport)
		pause = min(pause+pause/2, maxReportPoll)
		next = pause
		switch {
		case r.status == http.StatusFound:
			if seconds, err := strconv.Atoi(r.refreshAfter); err == nil && seconds > 0 {
				next = time.Duration(min(seconds, int(maxReportPoll/time.Second))) * time.Second
			}
			retries = 0
		case retries < maxRetries && r.isTransient():
			retries++
		default:
			return r, err
		}
	}
	return response{}, context.Cause(ctx)
}

// response is a scanner's HTTP response. status is 0 if none was received.
type response struct {
	status       int
	refreshAfter string
	body         []byte
}

// isTransient reports whether the request may succeed if it is retried.
func (r response) isTransient() bool {
	return r.status == 0 || r.status > http.StatusNotImplemented || r.status == http.StatusTooManyRequests
}

// call sends a POST with the request body, or a GET if the body is nil. It follows no redirects and reads at most limit
// bytes.
func (a *adapter) call(ctx context.Context, path, accept string, request []byte, limit int) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	base := strings.TrimSuffix(strings.TrimRight(a.URL, "/"), "/api/v1")
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/api/v1"+path, bytes.NewReader(request))
	if err != nil {
		return response{}, err
	}
	for name, values := range a.Headers {
		req.Header[http.CanonicalHeaderKey(name)] = values
	}
	req.Header.Set("Accept", accept)
	if request != nil {
		req.Method = http.MethodPost
		req.Header.Set("Content-Type", typeRequest)
	}
	return roundTrip(a.transport, req, limit)
}

func roundTrip(transport *http.Transport, req *http.Request, limit int) (response, error) {
	req.Close = true // a dead connection would delay the next request for the whole requestTimeout
	res, err := transport.RoundTrip(req)
	if err != nil {
		return response{}, err
	}
	defer res.Body.Close()
	out := &limitedBuffer{limit: limit}
	_, err = io.Copy(out, res.Body)
	return response{res.StatusCode, res.Header.Get("Refresh-After"), out.bytes}, err
}

// decodeInto decodes the body if the response has the expected status, and returns an error otherwise.
func (r response) decodeInto(value any, status int) error {
	if r.status == status {
		return decode(r.body, value)
	}
	var errorBody struct {
		Error   struct{ Message string }
		Message string // used by Anchore
	}
	if json.Unmarshal(r.body, &errorBody) == nil && errorBody.Error.Message+errorBody.Message != "" {
		return fmt.Errorf("the scanner responded with %d %s: %s",
			r.status, http.StatusText(r.status), cmp.Or(errorBody.Error.Message, errorBody.Message))
	}
	return fmt.Errorf("the scanner responded with %d %s, expected %d", r.status, http.StatusText(r.status), status)
}
