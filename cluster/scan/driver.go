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
	// maxReport and maxMetadata bound what is read of a scanner, in bytes, and maxItems a list in it.
	maxReport, maxMetadata, maxItems = 64 << 20, 256 << 10, 200_000
	// maxTrouble bounds what a row says of a failure, in bytes.
	maxTrouble = 500

	byteOrderMark = "\ufeff"
)

// driver is one way to reach a scanner. Calls of about do not overlap each other.
type driver interface {
	about(context.Context) (about, error)
	scan(context.Context, about, target) (result, error)
}

// about is what a scanner says of itself.
type about struct {
	product string
	// database is when that was made; zero if it does not say.
	database time.Time
	// updateDue is from when on a scan makes the scanner update its database; zero if the update needs no scan.
	updateDue time.Time
	// warning is a problem that does not stop the scanner. It contains no secret.
	warning string
	// serial is true for a Trivy that can run only one scan at a time.
	serial bool
	// Only of an adapter: the manifests that it takes, the report to ask for, and whether it wants a token or a password.
	consumes []string
	produces string
	bearer   bool
}

// target is an image with the right to pull it.
type target struct {
	registry                           *url.URL
	repository, mediaType, user, token string
	digest                             meta.Digest
}

// reference begins with a host, so no program takes it for an option.
func (t target) reference() string {
	return t.host() + "/" + t.repository + "@" + t.digest.String()
}

// host has a dot or a port. Tools take a name without either, as Kubernetes gives to a service, for an account at Docker Hub.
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

// result is a scanner's report.
type result struct {
	findings []*metav1.Finding
	coverage []string
	// product and database are empty unless the report has them.
	product  string
	database time.Time
}

// finding leaves the bounds and the cleaning of texts to meta.View.PlanReport.
func finding(id, name, version, fixed, severity, link string) *metav1.Finding {
	f := &metav1.Finding{Id: id, Package: name, Version: version, Fixed: fixed}
	theirs := map[string]string{"defcon1": "critical", "important": "high", "moderate": "medium"} // Clair's and Red Hat's
	f.Severity, _ = meta.ParseSeverity(cmp.Or(theirs[strings.ToLower(severity)], severity))       // any other word is "unknown"
	if strings.HasPrefix(link, "https://") || strings.HasPrefix(link, "http://") {
		f.Link = link
	}
	return f
}

type product struct{ Name, Version string }

func (p product) String() string { return strings.TrimSpace(p.Name + " " + p.Version) }

// harborReport is the report of the adapter API. Properties, which are those of its metadata, are for programs.
type harborReport struct {
	Artifact        struct{ Digest string }
	Scanner         product
	Severity        string
	Vulnerabilities many[harborFinding]
	Properties      struct {
		Database string `json:"harbor.scanner-adapter/vulnerability-database-updated-at"`
	}
}

type harborFinding struct {
	ID, Package, Version, Severity string
	Fixed                          string `json:"fix_version"`
	Links                          [1]string
}

func (f harborFinding) whole() bool { return f.ID != "" || f.Package != "" }

// result refuses what would pass for an image without findings by mistake. The API requires no field of a report.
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
	out.database, _ = time.Parse(time.RFC3339, r.Properties.Database) // it need not say
	for _, f := range r.Vulnerabilities {
		out.findings = append(out.findings, finding(f.ID, f.Package, f.Version, f.Fixed, f.Severity, f.Links[0]))
	}
	return out, nil
}

// many is a list that is read item by item: a megabyte of {} would else take a hundred.
type many[T interface{ whole() bool }] []T

func (m *many[T]) UnmarshalJSON(raw []byte) error {
	in := json.NewDecoder(bytes.NewReader(raw))
	if first, err := in.Token(); err != nil || first != json.Delim('[') {
		if first == nil {
			return err
		}
		return errors.New("expected a list")
	}
	for *m = (many[T]{}); in.More(); {
		var item T
		if err := in.Decode(&item); err != nil {
			return err
		}
		if !item.whole() {
			return fmt.Errorf("item %d of a list has no name or id", len(*m)+1)
		}
		if *m = append(*m, item); len(*m) > maxItems {
			return fmt.Errorf("a list has more than %d items", maxItems)
		}
	}
	return nil
}

// decode reads one JSON value, and repeats nothing of it.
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

// capped keeps at most limit bytes, and tells full of more.
type capped struct {
	bytes []byte
	limit int
	full  func(error)
}

func (c *capped) Write(p []byte) (int, error) {
	if len(c.bytes)+len(p) <= c.limit {
		c.bytes = append(c.bytes, p...)
		return len(p), nil
	}
	err := fmt.Errorf("the output exceeds the limit of %d KiB", c.limit>>10)
	if c.full != nil {
		c.full(err)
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

// hide makes one short line of an error, without the secrets that a scanner may have repeated.
func hide(err error, secrets []string) string {
	text := err.Error()
	for _, secret := range secrets {
		_, bare, _ := strings.Cut(secret, " ") // after Basic or Bearer
		for _, form := range []string{secret, bare} {
			if len(form) >= 4 {
				text = strings.ReplaceAll(text, form, "(hidden)")
			}
		}
	}
	text = strings.Join(strings.Fields(text), " ")
	if half := maxTrouble/2 - 4; len(text) > maxTrouble { // programs have the cause at the end
		text = strings.ToValidUTF8(text[:half]+" … "+text[len(text)-half:], "")
	}
	return meta.Line(text, maxTrouble)
}
