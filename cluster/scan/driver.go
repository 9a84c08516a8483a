package scan

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxReport and maxMetadata limit a scanner's output in bytes. maxItems limits the length of a list in it.
	maxReport, maxMetadata, maxItems = 64 << 20, 256 << 10, 200_000
	// maxErrorText limits a stored error message, in bytes.
	maxErrorText = 500

	byteOrderMark = "\ufeff"
)

// driver is the interface to one kind of scanner. Calls to info do not overlap each other.
type driver interface {
	info(context.Context) (scannerInfo, error)
	scan(context.Context, scannerInfo, target) (result, error)
}

// scannerInfo is the status and the capabilities that a scanner reports.
type scannerInfo struct {
	product string
	// database is the build time of the vulnerability database, or zero if the scanner does not report it.
	database time.Time
	// updateDue is the time after which a scan makes the scanner update its database. It is zero if updates need no scan.
	updateDue time.Time
	// warning is a problem that does not stop the scanner. It contains no secret.
	warning string
	// serial is true for a Trivy that can run only one scan at a time.
	serial bool
	// For adapters only: the supported manifest types, the report type to request, and whether to send a bearer token or
	// a password.
	consumes []string
	produces string
	bearer   bool
}

// target is an image to scan, with the credentials to pull it.
type target struct {
	registry                           *url.URL
	repository, mediaType, user, token string
	digest                             meta.Digest
	// loopback is true if registry is the port of serveOnLoopback.
	loopback bool
}

// reference returns the image reference. It starts with a host, so no program can mistake it for an option.
func (t target) reference() string {
	return t.host() + "/" + t.repository + "@" + t.digest.String()
}

// host returns the registry host with a dot or a port. Tools interpret a name with neither, such as a Kubernetes service
// name, as a Docker Hub account.
func (t target) host() string {
	switch {
	case strings.ContainsAny(t.registry.Host, ".:"):
		return t.registry.Host
	case t.registry.Scheme == "http":
		return t.registry.Host + ":80"
	}
	return t.registry.Host + ":443"
}

func (t target) authorization(bearer bool) string {
	if bearer {
		return "Bearer " + t.token
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(t.user+":"+t.token))
}

// result is a parsed scan report.
type result struct {
	findings   []*metav1.Finding
	advisories []*metav1.Advisory
	coverage   []string
	// unassessed is the reason why the packages of the operating system were not checked, or "".
	unassessed string
	// packages is the package list as a CycloneDX document, or nil.
	packages []byte
	// product and database are empty unless the report contains them.
	product  string
	database time.Time
}

// newFinding returns a vulnerability. meta.View.PlanReport later truncates and sanitizes its texts.
func newFinding(id, name, version, fixed, severity, link string) *metav1.Finding {
	f := &metav1.Finding{Id: id, Package: name, Version: version, Fixed: fixed}
	aliases := map[string]string{"defcon1": "critical", "important": "high", "moderate": "medium"} // used by Clair and Red Hat
	f.Severity, _ = meta.ParseSeverity(cmp.Or(aliases[strings.ToLower(severity)], severity))       // any other value becomes "unknown"
	if strings.HasPrefix(link, "https://") || strings.HasPrefix(link, "http://") {
		f.Link = link
	}
	return f
}

type product struct{ Name, Version string }

func (p product) String() string { return strings.TrimSpace(p.Name + " " + p.Version) }

// harborReport is a report in the adapter API's format. Properties lets a program supply what an adapter reports in its
// metadata.
type harborReport struct {
	Artifact        struct{ Digest string }
	Scanner         product
	Severity        string
	Vulnerabilities checkedList[harborFinding]
	Properties      struct {
		Database string `json:"harbor.scanner-adapter/vulnerability-database-updated-at"`
	}
}

type harborFinding struct {
	ID, Package, Version, Severity string
	Fixed                          string `json:"fix_version"`
	Links                          [1]string
	Description                    optional[string]
	Preferred                      optional[struct {
		V3 float64 `json:"score_v3"`
		V2 float64 `json:"score_v2"`
	}] `json:"preferred_cvss"`
	Vendor optional[struct{ CVSS vendorScores }] `json:"vendor_attributes"`
}

func (f harborFinding) isValid() bool { return f.ID != "" || f.Package != "" }

// result converts the report. The API makes every field optional, so result rejects reports that would look clean by
// mistake.
func (r harborReport) result(t target) (result, error) {
	worst, _ := meta.ParseSeverity(r.Severity)
	switch {
	case r.Artifact.Digest != "" && r.Artifact.Digest != t.digest.String():
		return result{}, fmt.Errorf("got a report about %q, expected %s", r.Artifact.Digest, t.digest)
	case r.Artifact.Digest == "" && r.Scanner.Name == "" && r.Vulnerabilities == nil:
		return result{}, errors.New("got JSON that is not a report: expected artifact, scanner or vulnerabilities")
	case worst >= metav1.Severity_SEVERITY_LOW && len(r.Vulnerabilities) == 0:
		return result{}, fmt.Errorf("got a report of severity %s that lists no vulnerability", meta.SeverityName(worst))
	}
	out := result{product: r.Scanner.String()}
	out.database, _ = time.Parse(time.RFC3339, r.Properties.Database) // the property is optional
	for _, f := range r.Vulnerabilities {
		out.findings = append(out.findings, newFinding(f.ID, f.Package, f.Version, f.Fixed, f.Severity, f.Links[0]))
		score := cmp.Or(f.Preferred.value.V3, f.Vendor.value.CVSS.preferred(), f.Preferred.value.V2)
		out.advisories = append(out.advisories, newAdvisory(f.ID, f.Description.value, score))
	}
	return out, nil
}

// checkedList is a JSON array that is validated item by item. Otherwise a megabyte of {} would decode to a hundred
// megabytes.
type checkedList[T interface{ isValid() bool }] []T

func (m *checkedList[T]) UnmarshalJSON(raw []byte) error {
	in := json.NewDecoder(bytes.NewReader(raw))
	if first, err := in.Token(); err != nil || first != json.Delim('[') {
		if first == nil {
			return err
		}
		return errors.New("expected a list")
	}
	for *m = (checkedList[T]{}); in.More(); {
		var item T
		if err := in.Decode(&item); err != nil {
			return err
		}
		if !item.isValid() {
			return fmt.Errorf("item %d of a list has no name or id", len(*m)+1)
		}
		*m = append(*m, item)
		if len(*m) > maxItems {
			return fmt.Errorf("a list has more than %d items", maxItems)
		}
	}
	return nil
}

// decode parses one JSON value. Its errors do not quote the input.
func decode(body []byte, value any) error {
	body = bytes.TrimSpace(bytes.TrimPrefix(body, []byte(byteOrderMark)))
	switch {
	case len(body) == 0:
		return errors.New("got nothing, expected JSON")
	case body[0] == '<':
		return errors.New("got HTML or XML, expected JSON: this may be a proxy error page or a login page")
	case bytes.IndexByte(body[:min(len(body), 4)], 0) >= 0:
		return errors.New("got UTF-16, expected JSON in UTF-8")
	}
	if err := json.Unmarshal(body, value); err != nil {
		return fmt.Errorf("read its JSON: %w", err)
	}
	return nil
}

var errOutputLimit = errors.New("the output exceeds the limit")

// limitedBuffer is a writer that keeps up to limit bytes. Beyond that it fails, and calls onFull if it is set.
type limitedBuffer struct {
	bytes  []byte
	limit  int
	onFull func(error)
}

func (c *limitedBuffer) Write(p []byte) (int, error) {
	if len(c.bytes)+len(p) <= c.limit {
		c.bytes = append(c.bytes, p...)
		return len(p), nil
	}
	err := fmt.Errorf("%w of %d KiB", errOutputLimit, c.limit>>10)
	if c.onFull != nil {
		c.onFull(err)
	}
	return 0, err
}

var secretName = regexp.MustCompile(`(?i)pass|token|secret|key|auth|credential|proxy`)

func secretsOf(env map[string]string) (out []string) {
	for name, value := range env {
		if secretName.MatchString(name) {
			out = append(out, value)
		}
	}
	return out
}

// redact returns an error as one short line, without any secrets that the scanner may have echoed.
func redact(err error, secrets []string) string {
	text := err.Error()
	for _, secret := range secrets {
		_, bare, _ := strings.Cut(secret, " ") // the part after Basic or Bearer
		for _, form := range []string{secret, bare} {
			if len(form) >= 4 {
				text = strings.ReplaceAll(text, form, "(hidden)")
			}
		}
	}
	text = strings.Join(strings.Fields(text), " ")
	if half := maxErrorText/2 - 4; len(text) > maxErrorText { // keep the end too, where programs print the cause
		text = strings.ToValidUTF8(text[:half]+" … "+text[len(text)-half:], "")
	}
	return meta.Line(text, maxErrorText)
}
