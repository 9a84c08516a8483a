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
	// callTime bounds one request to an adapter, and metadataTime the one that tells whether it is up. None waits for a scan.
	callTime, metadataTime = time.Minute, 5 * time.Second
	// A report is asked for after firstAsk, then ever later up to lastAsk, or when the adapter says, but never later: a move may wait.
	firstAsk, lastAsk = 250 * time.Millisecond, 5 * time.Second
	// maxLapses is how many requests in a row may fail while the scan goes on.
	maxLapses = 3
)

// adapter is a scanner that speaks Harbor's adapter API, 1.0 to 1.2.
type adapter struct {
	Scanner
	transport *http.Transport
	// bearer says that the registry sends a password to another token server, which would not know it.
	bearer bool
}

// trust makes the adapter's own authority the only one, if it has one.
func (a *adapter) trust() error {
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

func (a *adapter) about(ctx context.Context) (about, error) {
	var metadata struct {
		Scanner      product
		Capabilities []struct {
			Type     string
			Consumes []string `json:"consumes_mime_types"`
			Produces []string `json:"produces_mime_types"`
		}
		Properties map[string]string
	}
	ctx, cancel := context.WithTimeout(ctx, metadataTime)
	defer cancel()
	r, err := a.call(ctx, "/metadata", typeMetadata, nil, maxMetadata)
	if err == nil {
		err = r.into(&metadata, http.StatusOK)
	}
	if err != nil {
		return about{}, fmt.Errorf("get scanner metadata: %w", err)
	}
	// As in Harbor, an adapter that does not say what it wants gets a password.
	out := about{product: metadata.Scanner.String(), bearer: a.bearer || strings.EqualFold(metadata.Properties[propertyAuthorization], "Bearer")}
	out.database, _ = time.Parse(time.RFC3339, metadata.Properties[propertyDatabase]) // it need not say
	if !out.database.IsZero() {
		out.updateDue = out.database.Add(day)
	}
	if next, err := time.Parse(time.RFC3339, metadata.Properties[propertyNextUpdate]); err == nil && next.After(out.database) && next.Before(out.updateDue) {
		out.updateDue = next
	}
	for _, wanted := range []string{typeReport, typeOldReport} {
		for _, c := range metadata.Capabilities {
			if cmp.Or(c.Type, "vulnerability") == "vulnerability" && slices.ContainsFunc(c.Produces, func(t string) bool { return sameType(t, wanted) }) {
				out.produces, out.consumes = wanted, append(out.consumes, c.Consumes...)
			}
		}
		if len(out.consumes) > 0 {
			return out, nil
		}
	}
	return about{}, fmt.Errorf("the scanner offers no vulnerability report: expected a capability that produces %q or %q", typeReport, typeOldReport)
}

func sameType(a, b string) bool {
	kind, parameters, err := mime.ParseMediaType(a)
	return err == nil && mime.FormatMediaType(kind, parameters) == b
}

func (a *adapter) scan(ctx context.Context, is about, t target) (result, error) {
	request, err := json.Marshal(map[string]any{
		"registry":             map[string]string{"url": t.registry.String(), "authorization": t.authorization(is.bearer)},
		"artifact":             map[string]string{"repository": t.repository, "digest": t.digest.String(), "mime_type": t.mediaType},
		"enabled_capabilities": []map[string]any{{"type": "vulnerability", "produces_mime_types": []string{is.produces}}},
	})
	if err != nil {
		return result{}, err
	}
	var accepted struct{ ID string }
	r, err := a.call(ctx, "/scan", typeResponse, request, maxMetadata)
	for lapses := 0; lapses < maxLapses && r.lapsed() && pace.Sleep(ctx, time.Second<<lapses); lapses++ {
		r, err = a.call(ctx, "/scan", typeResponse, request, maxMetadata)
	}
	if err == nil {
		err = r.into(&accepted, http.StatusAccepted)
	}
	if err == nil && (strings.Trim(accepted.ID, ".") == "" || len(accepted.ID) > 4096) {
		err = errors.New("the response has no scan id")
	}
	if err != nil {
		return result{}, fmt.Errorf("request a scan: %w", err)
	}
	var report harborReport
	if r, err = a.await(ctx, "/scan/"+url.PathEscape(accepted.ID)+"/report", is.produces); err == nil {
		err = r.into(&report, http.StatusOK)
	}
	if err != nil {
		return result{}, fmt.Errorf("get the report: %w", err)
	}
	return report.result(t)
}

// await asks until the answer is another than 302, which means "not yet" in this API and leads nowhere.
func (a *adapter) await(ctx context.Context, path, accept string) (reply, error) {
	for pause, next, lapses := firstAsk, firstAsk, 0; pace.Sleep(ctx, next); {
		r, err := a.call(ctx, path, accept, nil, maxReport)
		pause = min(pause+pause/2, lastAsk)
		switch next = pause; {
		case r.status == http.StatusFound:
			if seconds, err := strconv.Atoi(r.refreshAfter); err == nil && seconds > 0 {
				next = time.Duration(min(seconds, int(lastAsk/time.Second))) * time.Second
			}
			lapses = 0
		case lapses < maxLapses && r.lapsed():
			lapses++
		default:
			return r, err
		}
	}
	return reply{}, context.Cause(ctx)
}

// reply is an adapter's answer. Its status is 0 if none came.
type reply struct {
	status       int
	refreshAfter string
	body         []byte
}

// lapsed says that the same request may succeed in a moment.
func (r reply) lapsed() bool {
	return r.status == 0 || r.status > http.StatusNotImplemented || r.status == http.StatusTooManyRequests
}

// call posts the request, or without one gets. It follows no redirect, and reads at most limit bytes.
func (a *adapter) call(ctx context.Context, path, accept string, request []byte, limit int) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	base := strings.TrimSuffix(strings.TrimRight(a.URL, "/"), "/api/v1")
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/api/v1"+path, bytes.NewReader(request))
	if err != nil {
		return reply{}, err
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

func roundTrip(transport *http.Transport, req *http.Request, limit int) (reply, error) {
	res, err := transport.RoundTrip(req)
	if err != nil {
		return reply{}, err
	}
	defer res.Body.Close()
	out := &capped{limit: limit}
	_, err = io.Copy(out, res.Body)
	return reply{res.StatusCode, res.Header.Get("Refresh-After"), out.bytes}, err
}

// into decodes an answer of the expected status, and makes an error of any other.
func (r reply) into(value any, status int) error {
	if r.status == status {
		return decode(r.body, value)
	}
	var refusal struct {
		Error   struct{ Message string }
		Message string // Anchore's
	}
	if json.Unmarshal(r.body, &refusal) == nil && refusal.Error.Message+refusal.Message != "" {
		return fmt.Errorf("the scanner responded with %d %s: %s", r.status, http.StatusText(r.status), cmp.Or(refusal.Error.Message, refusal.Message))
	}
	return fmt.Errorf("the scanner responded with %d %s, expected %d", r.status, http.StatusText(r.status), status)
}
