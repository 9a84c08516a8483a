package harborcompat

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxWalkedRows limits the manifests and tags that one request counts and sorts.
	maxWalkedRows = 1_000_000
	// maxImageReaders limits the manifests that one request parses, in budgets of an anatomy.Reader.
	maxImageReaders = 8
)

// artifact lacks annotations, references, labels and accessories, because the Jenkins plugin declares them as strings and cannot
// parse a response that has them.
type artifact struct {
	ID                int32                   `json:"id"`
	ProjectID         int32                   `json:"project_id"`
	RepositoryID      int32                   `json:"repository_id"`
	Repository        string                  `json:"repository_name"`
	Digest            string                  `json:"digest"`
	Type              string                  `json:"type"`
	ManifestMediaType string                  `json:"manifest_media_type"`
	Size              int64                   `json:"size"`
	Pushed            string                  `json:"push_time"`
	Pulled            string                  `json:"pull_time"`
	Tags              []tag                   `json:"tags"`
	Links             map[string]additionLink `json:"addition_links"`
	Scans             map[string]scanOverview `json:"scan_overview,omitempty"`
}

type additionLink struct {
	Href     string `json:"href"`
	Absolute bool   `json:"absolute"`
}

var artifactTypes = map[adminv1.ImageKind]string{
	adminv1.ImageKind_IMAGE_KIND_IMAGE: "IMAGE",
	adminv1.ImageKind_IMAGE_KIND_INDEX: "IMAGE",
	adminv1.ImageKind_IMAGE_KIND_CHART: "CHART",
}

var artifactColumns = columns[meta.ListedManifest]{
	filters: map[string]func(meta.ListedManifest, pattern) bool{
		"digest": func(m meta.ListedManifest, p pattern) bool { return p.matchesName(m.Digest.String()) },
		"tags":   hasTag,
	},
	orders: map[string]func(a, b meta.ListedManifest) int{
		"push_time": byManifestPush,
		"name":      func(_, _ meta.ListedManifest) int { return 0 }, // GitLab sends it, and Harbor ignores it
	},
	defaultOrder: reversed(byManifestPush),
}

func byManifestPush(a, b meta.ListedManifest) int {
	return cmp.Or(cmp.Compare(a.PushTime, b.PushTime), cmp.Compare(a.PushIndex, b.PushIndex), cmp.Compare(a.Digest, b.Digest))
}

func hasTag(m meta.ListedManifest, p pattern) bool {
	switch p {
	case "*":
		return len(m.Tags) > 0
	case "nil":
		return len(m.Tags) == 0
	}
	return slices.ContainsFunc(m.Tags, p.matches)
}

func (c *call) listArtifacts() error {
	s, err := newSelection(c.query, artifactColumns)
	if err != nil {
		return err
	}
	row, err := c.view.Repository(c.repository)
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN: // Backstage expects Harbor's empty list
	case err != nil:
		return err
	case !c.reserveWalk(row):
		return badRequest("%s has more than %d manifests and tags, which are too many to sort: use /v2/%[1]s/tags/list",
			c.repository, maxWalkedRows)
	default:
		if err := c.walkArtifacts(c.repository, s.add); err != nil {
			return err
		}
	}
	return respondWithPage(c, s, func(m meta.ListedManifest) (artifact, error) { return c.describeArtifact(m.Digest) })
}

// reserveWalk reports whether the request may still walk a repository, and if so counts its rows.
func (c *call) reserveWalk(row *metav1.Repository) bool {
	rows := c.countedRows + row.GetManifests() + row.GetTags()
	if rows > maxWalkedRows {
		return false
	}
	c.countedRows = rows
	return true
}

// walkArtifacts calls each for the manifests that Harbor lists: all except referrers, cosign signatures and untagged platforms.
func (c *call) walkArtifacts(name string, each func(meta.ListedManifest)) error {
	isSignatureTag := func(tag string) bool { return strings.HasSuffix(tag, ".sig") && meta.SubjectOfTag(tag) != "" }
	return c.view.WalkManifests(name, func(m meta.ListedManifest) {
		isUntaggedPlatform := m.InIndex && len(m.Tags) == 0
		if !isUntaggedPlatform && !m.IsReferrer && !slices.ContainsFunc(m.Tags, isSignatureTag) {
			each(m)
		}
	})
}

func (c *call) getArtifact() error {
	if c.query.Get("with_scan_overview") == "true" && !c.waited {
		if err := c.checkScanEnded(); err != nil {
			return err
		}
	}
	d, err := c.resolveReference()
	if err != nil {
		return err
	}
	out, err := c.describeArtifact(d)
	if err != nil {
		return err
	}
	return respond(c, out)
}

// resolveReference returns the digest of the requested manifest, if the repository has it. Scan reports are stored by digest for
// all repositories, so this check also protects those of other projects.
func (c *call) resolveReference() (meta.Digest, error) {
	if strings.Contains(c.reference, ":") {
		d, err := meta.ParseDigest(c.reference)
		if err != nil {
			return "", err
		}
		_, err = c.view.Manifest(c.repository, d)
		return d, err
	}
	if err := meta.ParseTag(c.reference); err != nil {
		return "", err
	}
	row, err := c.view.Tag(c.repository, c.reference)
	return meta.Digest(row.GetDigest()), err
}

func (c *call) artifactID(d meta.Digest) int32 { return idOf(c.repository + "@" + d.String()) }

func (c *call) describeArtifact(d meta.Digest) (artifact, error) {
	if c.reader == nil || c.reader.Spent() {
		c.reader = c.images.Reader(c.view, c.repository)
		c.usedReaders++
	}
	if c.usedReaders > maxImageReaders {
		return artifact{}, badRequest("the manifests of this page are too large: reduce page_size")
	}
	ctx := c.r.Context()
	row, rowErr := c.view.Manifest(c.repository, d)
	pulls, pullsErr := c.view.Pulls(c.repository, d)
	outline, outlineErr := c.reader.Outline(ctx, d)
	size, err := c.reader.SummedSize(ctx, d)
	if err := cmp.Or(rowErr, pullsErr, outlineErr, err, ctx.Err()); err != nil {
		return artifact{}, err
	}
	out := artifact{
		ID:                c.artifactID(d),
		ProjectID:         idOf(c.project),
		RepositoryID:      idOf(c.repository),
		Repository:        c.repository,
		Digest:            d.String(),
		Type:              cmp.Or(artifactTypes[outline.GetKind()], "UNKNOWN"),
		ManifestMediaType: row.GetMediaType(),
		Size:              size,
		Pushed:            formatTime(row.GetPushed().GetWallTime()),
		Pulled:            formatTime(pulls.GetLastWallTime()),
		Links:             map[string]additionLink{},
	}
	if out.Type == "IMAGE" {
		out.Links["vulnerabilities"] = additionLink{Href: c.vulnerabilitiesPath(d)}
	}
	if c.query.Get("with_tag") != "false" {
		out.Tags, err = c.describeTagsOf(d)
	}
	if err == nil && c.query.Get("with_scan_overview") == "true" {
		out.Scans, err = c.describeScans(d)
	}
	return out, err
}

func (c *call) vulnerabilitiesPath(d meta.Digest) string {
	owner, name, _ := strings.Cut(c.required.Repository, "/")
	name = strings.ReplaceAll(name, "/", "%252F")
	return fmt.Sprintf("%sprojects/%s/repositories/%s/artifacts/%s/additions/vulnerabilities", auth.HarborAPIPath, owner, name, d)
}
