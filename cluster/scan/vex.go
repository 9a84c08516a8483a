package scan

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxVEX limits the size of a VEX document in bytes. maxMatchCost limits the bytes compared when matching it against
	// the vulnerabilities. A document that exceeds either is reported as unreadable.
	maxVEX, maxMatchCost = 1 << 20, 64 << 20
	// digestCost is the cost of searching for one digest in a name.
	digestCost = 128
)

// matchStatements records the document's latest statement about each vulnerability. An image's pusher controls both its
// vulnerabilities and its statements, so the cost of matching them is checked first.
func (d *document) matchStatements(all []statement, byID map[string][]*metav1.Finding) error {
	d.latest = map[*metav1.Finding]statement{}
	var cost int64
	for _, s := range all {
		each := int64(digestCost + matchCost(s.Products, len(d.subjects)) + matchCost(s.Subcomponents, len(d.subjects)))
		for _, id := range s.Vulnerability {
			cost += each * int64(len(byID[strings.ToUpper(id)]))
			if cost > maxMatchCost {
				return errors.New("it has too many statements and products for the vulnerabilities of this image")
			}
		}
	}
	for _, s := range all {
		s.from = d
		for _, id := range s.Vulnerability {
			for _, f := range byID[strings.ToUpper(id)] {
				if s.appliesTo(f) && !s.Timestamp.Before(d.latest[f].Timestamp.Time) {
					d.latest[f] = statement{Status: s.Status, Justification: s.Justification, Timestamp: s.Timestamp, from: d}
				}
				if d.legacy != nil && s.matches(f, component.isAnyImage) && !s.issued.Before(d.legacy[f].issued) {
					d.legacy[f] = statement{Status: s.Status, Justification: s.Justification, issued: s.issued}
				}
			}
		}
	}
	if len(d.latest) > meta.MaxStatements {
		return fmt.Errorf("the statements apply to more than %d vulnerabilities", meta.MaxStatements)
	}
	return nil
}

// takesEffect reports whether a statement is trusted, or is a withdrawal that a client pushed to the repository.
func (s statement) takesEffect() bool {
	return s.from.trusted || (s.from.copied == nil && s.suppression() == "")
}

// withdraws reports whether a statement ends the suppression by another. It wins a tie, because copies lose the order of pushes.
func (s statement) withdraws(other statement) bool {
	a, b := s.from.revision, other.from.revision
	order := cmp.Or(s.Timestamp.Compare(other.Timestamp.Time), a.updated.Compare(b.updated))
	if order == 0 && a.id == b.id {
		order = cmp.Compare(a.version, b.version)
	}
	return s.suppression() == "" && order >= 0 && (s.takesEffect() || !other.takesEffect())
}

func matchCost(all []component, subjects int) (cost int) {
	for _, c := range all {
		cost += (len(c.id)+len(c.sha256)+digestCost)*max(subjects, 1) + matchCost(c.parts, 1)
	}
	return cost
}

// readDocument returns the content of a VEX document. The error is safe to show in a report. A transient failure
// schedules a retry.
func (p *pipeline) readDocument(ctx context.Context, item workItem, d *document) ([]byte, error) {
	digest, err := meta.ParseDigest(d.layer.Digest.String())
	switch {
	case err != nil:
		return nil, errors.New("its layer has an invalid digest")
	case d.layer.Size > maxVEX:
		return nil, fmt.Errorf("it is larger than %d MiB", maxVEX>>20)
	}
	body, err := p.readBlob(ctx, d.repository, digest, maxVEX)
	if err == nil && body == nil && p.Cache != nil {
		fetchCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		if err = p.Cache.FetchLayers(fetchCtx, d.repository, meta.Digest(d.GetManifest())); err == nil {
			body, err = p.readBlob(ctx, d.repository, digest, maxVEX)
		}
	}
	switch {
	case err != nil: // the error may name the store, which readers of reports must not see
		p.Log.Warn("failed to read the layer of a VEX document; retrying",
			"repository", d.repository, "digest", digest.String(), "error", err)
		p.queue.Schedule(item, time.Now().Add(retryDelay))
		return nil, errors.New("the registry could not read its layer")
	case body == nil:
		return nil, fmt.Errorf("its layer is not in the repository, or is larger than %d MiB", maxVEX>>20)
	}
	return body, nil
}

// readBlob returns a blob's content, or nil if the blob is missing or larger than limit bytes.
func (p *pipeline) readBlob(ctx context.Context, repository string, digest meta.Digest, limit int64) (body []byte, err error) {
	var blob *metav1.Blob
	err = p.view(ctx, func(v *meta.View) (err error) {
		blob, err = v.Blob(repository, digest)
		return err
	})
	if err != nil || blob.GetSize() > limit {
		return nil, ignoreNotFound(err)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	in, err := p.Open(ctx, blob, 0)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	if body, err = io.ReadAll(io.LimitReader(in, limit)); err != nil {
		return nil, err
	}
	if strings.HasPrefix(digest.String(), "sha256:") && fmt.Sprintf("sha256:%x", sha256.Sum256(body)) != digest.String() {
		return nil, fmt.Errorf("the content in the store does not match %s", digest)
	}
	return body, nil
}

// statement is an OpenVEX statement (https://github.com/openvex/spec), version 0.0.1 or 0.2.0.
type statement struct {
	Vulnerability         vulnerabilityNames
	Products              []component
	Subcomponents         []component // before 0.2.0
	Status, Justification string
	Timestamp             timestamp
	LastUpdated           timestamp `json:"last_updated"`
	issued                time.Time // ignores LastUpdated
	from                  *document
}

func (s statement) isValid() bool { return len(s.Vulnerability) > 0 }

// vulnerabilityNames holds a vulnerability's name and its aliases.
type vulnerabilityNames []string

func (n *vulnerabilityNames) UnmarshalJSON(raw []byte) error {
	var v struct {
		Name    string
		Aliases []string
	}
	if json.Unmarshal(raw, &v.Name) != nil {
		if err := json.Unmarshal(raw, &v); err != nil {
			return err
		}
	}
	all := append(v.Aliases, v.Name)
	slices.Sort(all)
	*n = slices.Compact(all)
	return nil
}

// component is an OpenVEX product or subcomponent.
type component struct {
	id, sha256 string
	parts      []component
}

func (c *component) UnmarshalJSON(raw []byte) error {
	if json.Unmarshal(raw, &c.id) == nil {
		return nil
	}
	type identified struct {
		ID          string `json:"@id"`
		Identifiers struct{ Purl string }
	}
	id := func(i identified) string {
		if i.Identifiers.Purl != "" {
			return i.Identifiers.Purl
		}
		return i.ID
	}
	var v struct {
		identified
		Subcomponents []identified
		Hashes        map[string]string
	}
	err := json.Unmarshal(raw, &v)
	c.id, c.sha256 = id(v.identified), v.Hashes["sha-256"]
	for _, part := range v.Subcomponents {
		c.parts = append(c.parts, component{id: id(part)})
	}
	return err
}

// suppression returns the status and justification of a statement that suppresses a vulnerability, and "" for other
// statements. The result contains only values that the specification defines.
func (s statement) suppression() string {
	known := []string{
		"component_not_present", "vulnerable_code_not_present", "vulnerable_code_not_in_execute_path",
		"vulnerable_code_cannot_be_controlled_by_adversary", "inline_mitigations_already_exist",
	}
	switch {
	case s.Status == "not_affected" && slices.Contains(known, s.Justification):
		return s.Status + ": " + s.Justification
	case s.Status == "not_affected", s.Status == "fixed":
		return s.Status
	}
	return ""
}

// appliesTo reports whether a statement covers the vulnerable package in the image that it is attached to. A statement
// without products refers to that image.
func (s statement) appliesTo(f *metav1.Finding) bool { return s.matches(f, component.isImage) }

func (s statement) matches(f *metav1.Finding, isImage func(component, *document) bool) bool {
	among := func(parts []component) bool {
		return len(parts) == 0 || slices.ContainsFunc(parts, func(c component) bool { return c.isPackage(f) })
	}
	return among(s.Subcomponents) && (len(s.Products) == 0 || slices.ContainsFunc(s.Products, func(p component) bool {
		return (isImage(p, s.from) || p.isPackage(f)) && among(p.parts)
	}))
}

// isImage reports whether the component has the digest of a subject or, without a digest, the image's name and tag. Only the last part
// of the name counts, because replication and caches change the others.
func (c component) isImage(d *document) bool {
	id, _ := url.PathUnescape(c.id) // a malformed name matches nothing
	if c.sha256 != "" {
		id += " sha256:" + c.sha256
	}
	if strings.Contains(id, "sha256:") || strings.Contains(id, "sha512:") {
		return slices.ContainsFunc(d.subjects, func(subject meta.Digest) bool { return strings.Contains(id, subject.String()) })
	}
	p := parsePackageURL(c.id)
	return (p.kind == "oci" || p.kind == "docker") && d.names[imageName{path.Base(p.name), cmp.Or(p.version, p.qualifiers.Get("tag"))}]
}

// isPackage reports whether the component is the vulnerable package. Scanners omit the namespace of operating system packages, join a
// Maven namespace with a colon, and may put the epoch before the version.
func (c component) isPackage(f *metav1.Finding) bool {
	p := parsePackageURL(c.id)
	if slices.Contains([]string{"deb", "rpm", "apk", "alpm"}, p.kind) {
		p.name = path.Base(p.name)
	}
	installed := strings.TrimPrefix(f.GetVersion(), cmp.Or(p.qualifiers.Get("epoch"), "0")+":")
	sameVersion := p.version == f.GetVersion() || strings.TrimPrefix(p.version, "v") == strings.TrimPrefix(installed, "v")
	return p.name != "" && strings.EqualFold(p.name, strings.ReplaceAll(f.GetPackage(), ":", "/")) && (p.version == "" || sameVersion)
}

// packageURL is pkg:KIND/NAME@VERSION?QUALIFIERS#PATH. The name includes the namespace.
type packageURL struct {
	kind, name, version string
	qualifiers          url.Values
}

// parsePackageURL returns the zero value, which matches nothing, for a malformed URL.
func parsePackageURL(id string) packageURL {
	u, err := url.Parse(id)
	if err != nil || u.Scheme != "pkg" {
		return packageURL{}
	}
	rest, _ := url.PathUnescape(u.Opaque) // empty if it is malformed
	p := packageURL{qualifiers: u.Query()}
	p.kind, p.name, _ = strings.Cut(rest, "/")
	if at := strings.LastIndexByte(p.name, '@'); at > 0 {
		p.name, p.version = p.name[:at], p.name[at+1:]
	}
	return p
}

// vexIndex maps the manifest of a VEX document to the items that it applies to. If the index is full, the next sweep
// notices a deletion instead. It is safe for concurrent use.
type vexIndex struct {
	mu    sync.Mutex // guards items
	items map[meta.Digest][]workItem
}

func (v *vexIndex) add(manifest meta.Digest, item workItem) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.items == nil {
		v.items = map[meta.Digest][]workItem{}
	}
	if items := v.items[manifest]; len(v.items) < maxQueue && len(items) < maxRepositories && !slices.Contains(items, item) {
		v.items[manifest] = append(items, item)
	}
}

func (v *vexIndex) take(manifest meta.Digest) []workItem {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer delete(v.items, manifest)
	return v.items[manifest]
}
