package scan

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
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

// mergeStatements records in latest the statement that applies to each vulnerability. Trusted statements take precedence,
// and then the newest. An image's pusher controls both its vulnerabilities and its statements, so the cost of matching
// them is checked first.
func (d *document) mergeStatements(all []statement, byID map[string][]*metav1.Finding, latest map[*metav1.Finding]statement) error {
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
				if last, ok := latest[f]; s.appliesTo(f) && (!ok || s.overrides(last)) {
					latest[f] = statement{Status: s.Status, Justification: s.Justification, Timestamp: s.Timestamp, from: d}
				}
			}
		}
	}
	if len(latest) > meta.MaxStatements {
		return fmt.Errorf("the statements apply to more than %d vulnerabilities", meta.MaxStatements)
	}
	return nil
}

func (s statement) overrides(other statement) bool {
	if s.from.trusted != other.from.trusted {
		return s.from.trusted
	}
	return !s.Timestamp.Before(other.Timestamp.Time)
}

func matchCost(all []component, subjects int) (cost int) {
	for _, c := range all {
		cost += (len(c.id)+digestCost)*max(subjects, 1) + matchCost(c.parts, 1)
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
	id    string
	parts []component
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
	}
	err := json.Unmarshal(raw, &v)
	c.id = id(v.identified)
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
func (s statement) appliesTo(f *metav1.Finding) bool {
	among := func(parts []component) bool {
		return len(parts) == 0 || slices.ContainsFunc(parts, func(c component) bool { return c.isPackage(f) })
	}
	return among(s.Subcomponents) && (len(s.Products) == 0 || slices.ContainsFunc(s.Products, func(p component) bool {
		return (p.isImage(s.from.subjects) || p.isPackage(f)) && among(p.parts)
	}))
}

// isImage reports whether the component is an image name without a digest, or any name that contains one of the subjects.
func (c component) isImage(subjects []meta.Digest) bool {
	id, _ := url.PathUnescape(c.id) // a malformed name matches nothing
	if strings.Contains(id, "sha256:") || strings.Contains(id, "sha512:") {
		return slices.ContainsFunc(subjects, func(d meta.Digest) bool { return strings.Contains(id, d.String()) })
	}
	return strings.HasPrefix(id, "pkg:oci/") || strings.HasPrefix(id, "pkg:docker/")
}

// isPackage reports whether the component is the vulnerable package. It parses a package URL:
// pkg:TYPE/NAMESPACE/NAME@VERSION?QUALIFIERS#PATH. Scanners omit the namespace of operating system packages, and join a
// Maven namespace with a colon.
func (c component) isPackage(f *metav1.Finding) bool {
	rest, ok := strings.CutPrefix(c.id, "pkg:")
	rest, _, _ = strings.Cut(strings.ReplaceAll(rest, "#", "?"), "?")
	kind, path, _ := strings.Cut(rest, "/")
	version := ""
	if at := strings.LastIndexByte(path, '@'); at > 0 {
		path, version = path[:at], path[at+1:]
	}
	if slices.Contains([]string{"deb", "rpm", "apk", "alpm"}, kind) {
		path = path[strings.LastIndexByte(path, '/')+1:]
	}
	path, _ = url.PathUnescape(path) // a malformed name matches nothing
	installed, versionErr := url.PathUnescape(version)
	return ok && versionErr == nil && path != "" && strings.EqualFold(path, strings.ReplaceAll(f.GetPackage(), ":", "/")) &&
		(version == "" || strings.TrimPrefix(installed, "v") == strings.TrimPrefix(f.GetVersion(), "v"))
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
