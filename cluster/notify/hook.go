package notify

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var (
	errPaused        = errors.New("the cluster was restored: unless this is a recovery test, run `pontoon cluster resume`")
	errOutdated      = errors.New("the cluster is outdated and paused")
	errNotConfigured = errors.New("this endpoint is missing or disabled in the configuration: " +
		"its events are kept until it is enabled again, or until `pontoon webhook delete`")
)

// hook is a webhook with its target and permissions, resolved on this node at one log index.
type hook struct {
	Endpoint
	row    *metav1.Webhook
	secret string
	rights policy.Rights
	// interval is the result of chatInterval.
	interval time.Duration
}

// target holds the confidential settings of a webhook. It is stored as encrypted JSON.
type target struct {
	URL     string      `json:"url"`
	Secret  string      `json:"secret,omitempty"`
	Headers http.Header `json:"headers,omitempty"`
}

func isConfigured(row *metav1.Webhook) bool {
	return strings.HasPrefix(row.GetName(), meta.ConfiguredWebhook)
}

func sealPurpose(row *metav1.Webhook) string { return "webhook " + row.GetName() }

// open resolves a webhook, or returns the reason why it may not send.
func (n *Notifier) open(v *meta.View, row *metav1.Webhook) (*hook, error) {
	h, err := n.resolveTarget(row)
	if err == nil {
		h.rights, err = n.rights(v, row)
	}
	if err == nil {
		h.interval, err = chatInterval(v, h)
	}
	return h, err
}

// resolveTarget returns the webhook with its target. An error is specific to this node's configuration or secrets.
func (n *Notifier) resolveTarget(row *metav1.Webhook) (*hook, error) {
	if name, ok := strings.CutPrefix(row.GetName(), meta.ConfiguredWebhook); ok {
		if i := slices.IndexFunc(n.cfg.Endpoints, func(e Endpoint) bool { return e.Name == name }); i >= 0 {
			return &hook{Endpoint: n.cfg.Endpoints[i], row: row}, nil
		}
		return nil, errNotConfigured
	}
	var t target
	plain, _, err := n.cfg.Keys.Unseal(sealPurpose(row), row.GetSealed())
	if err := cmp.Or(err, json.Unmarshal(plain, &t)); err != nil {
		return nil, fmt.Errorf("%w: add that secret back as an additional line, "+
			"or set the URL, secret and headers again with `pontoon webhook update`", err)
	}
	timeout := cmp.Or(time.Duration(row.GetOptions().GetTimeout()), defaultOptions().GetTimeout().AsDuration())
	return &hook{Endpoint: Endpoint{URL: t.URL, Headers: t.Headers, Timeout: timeout}, row: row, secret: t.Secret}, nil
}

// rights returns the permissions of the webhook's creator, or the reason why the webhook is paused or stopped (NOTIFY-4).
func (n *Notifier) rights(v *meta.View, row *metav1.Webhook) (policy.Rights, error) {
	rights, err := v.Webhooks().Rights(row)
	if err == nil {
		err = meta.CheckCreatorLogin(row.GetMaker(), n.cfg.HasUser, n.cfg.Sources)
	}
	outdated, _ := v.Outdated()
	switch {
	case outdated != "":
		err = fmt.Errorf("%w, because %s", errOutdated, outdated)
	case v.Webhooks().Paused(row):
		err = errPaused
	case err != nil:
		_, reason := field.Split(err)
		err = errors.New("its creator no longer has the required permissions: " + reason)
	}
	return rights, err
}

func covers(row *metav1.Webhook, repository string) bool {
	return policy.Covers([]string{row.GetRepositories()}, repository)
}

// subscribes reports whether the webhook's filters accept an action and a media type.
func (h *hook) subscribes(action, mediaType string) bool {
	if !isConfigured(h.row) {
		return slices.Contains(h.row.GetActions(), action)
	}
	verb, mediaType := payload.Terms(action, mediaType)
	return action != "" && payload.Tells(payload.Distribution, action) &&
		!slices.Contains(h.IgnoreActions, verb) && !slices.Contains(h.IgnoreMediaTypes, mediaType)
}

func (h *hook) subscribesToPulls() bool {
	return h.subscribes("manifest.pull", "") || h.subscribes("blob.pull", "")
}

func (h *hook) shouldDeliver(action string, e *metav1.Event) bool {
	return h.subscribes(action, e.GetMediaType()) && covers(h.row, e.GetRepository()) && h.rights.Allows(policy.Pull, e.GetRepository()) &&
		h.acceptsTag(e.GetTag()) && (action != "tag.push" || isNewImage(e) || h.wantsAllPushes())
}

// acceptsTag reports whether the webhook's tag filters accept an event. They do not apply to events without a tag.
func (h *hook) acceptsTag(tag string) bool {
	o := h.row.GetOptions()
	if tag == "" {
		return true
	}
	included := len(o.GetTags()) == 0 || policy.MatchesTag(o.GetTags(), tag)
	return included && !policy.MatchesTag(o.GetExceptTags(), tag)
}

// wantsAllPushes reports whether the receiver gets tag pushes that are not new images (NOTIFY-7). A receiver of deletions
// or manifests tracks the registry's content, and would be out of date without them.
func (h *hook) wantsAllPushes() bool {
	return isConfigured(h.row) || h.row.GetOptions().GetAllPushes() ||
		slices.ContainsFunc(h.row.GetActions(), func(a string) bool {
			return a == "tag.delete" || a == "manifest.push" || a == "manifest.delete"
		})
}

// isNewImage reports whether a tag push is a reason to deploy. A restore that moves an existing tag is a rollback, and is
// one. A restore of a deleted tag is not.
func isNewImage(e *metav1.Event) bool {
	return !isAttachment(e) && (meta.EventCause(e) != meta.CauseRestore || len(e.GetBefore()) > 0)
}

// isAttachment reports whether an event's tag holds the signatures, attestations, SBOM or referrers of another manifest, or is the
// self tag that `cosign copy` adds. Some builds give an image another sha256-<hex> tag, but a list of referrers is always an OCI index.
func isAttachment(e *metav1.Event) bool {
	subject := meta.SubjectOfTag(strings.Replace(e.GetTag(), "sha512-", "sha256-", 1)) // longer digests are cut to 64 digits
	return subject != "" &&
		(subject == meta.Digest(e.GetAfter()) || strings.Contains(e.GetTag(), ".") || e.GetMediaType() == v1.MediaTypeImageIndex)
}

func testNotice() *metav1.Notice {
	return &metav1.Notice{Id: "test", Action: payload.Test, Event: &metav1.Event{WallTime: time.Now().UnixNano()}}
}

// message builds the message for a notice. It omits details that are no longer stored, such as the references of a
// deleted manifest.
func (n *Notifier) message(v *meta.View, h *hook, notice *metav1.Notice) payload.Message {
	e := notice.GetEvent()
	m := payload.Message{
		Event:       notice.GetId(),
		Action:      notice.GetAction(),
		Time:        time.Unix(0, e.GetWallTime()),
		Repository:  e.GetRepository(),
		Tag:         e.GetTag(),
		MediaType:   e.GetMediaType(),
		Size:        e.GetSize(),
		User:        e.GetActor(),
		UserAgent:   e.GetUserAgent(),
		RequestID:   e.GetRequestId(),
		Address:     e.GetClientAddress(),
		Node:        e.GetNodeId(),
		Marks:       payload.Marks{CatchUp: notice.GetCatchUp()},
		RelativeURL: h.RelativeURLs,
		Cause:       meta.EventCause(e),
		NoNewImage:  notice.GetAction() == "tag.push" && !isNewImage(e),
	}
	if u, err := url.Parse(cmp.Or(n.cfg.Host, n.cfg.Own())); err == nil {
		m.Scheme, m.Registry = cmp.Or(u.Scheme, "https"), u.Host
	}
	if n.cfg.Host == "" {
		m.Registry = cmp.Or(e.GetHost(), m.Registry)
	}
	if len(e.GetBefore()) > 0 {
		m.Digest = meta.Digest(e.GetBefore()).String()
	}
	if len(e.GetAfter()) > 0 {
		m.Digest, m.Before = meta.Digest(e.GetAfter()).String(), m.Digest
	}
	if meta.HasSourceRepository(e) && h.rights.Allows(policy.Pull, e.GetSubject()) {
		m.From = e.GetSubject()
	}
	if row, err := v.Repository(m.Repository); err == nil {
		m.Created = row.GetCreated().GetWallTime() / int64(time.Second)
		m.Public = v.Access().Rules().For(policy.Identity{Subject: policy.Anonymous}, nil).Allows(policy.Pull, m.Repository)
	}
	if e.GetFindings() != nil {
		m.Findings = findings(v, e)
	}
	if m.Action == payload.ScanComplete {
		m.Scan = worstScan(v, e)
	}
	if a := e.GetAnomaly(); a != nil {
		m.Repository, m.Summary = "", a.GetSummary()
		m.Anomaly = &payload.Anomaly{
			Rule:     a.GetRule(),
			Identity: a.GetIdentity(),
			Address:  a.GetAddress(),
			Time:     time.Unix(0, a.GetTime()).UTC(),
			Evidence: a.GetEvidence(),
		}
	}
	if h.References && m.MediaType != "" {
		m.References = references(v, meta.Digest(e.GetAfter()))
	}
	return m
}

// findings returns an event's new vulnerabilities with the totals of the current report. The totals are empty if the
// image was deleted.
func findings(v *meta.View, e *metav1.Event) *payload.Findings {
	out := &payload.Findings{Scanner: e.GetFindings().GetScanner(), Count: e.GetFindings().GetCount()}
	for _, f := range e.GetFindings().GetWorst() {
		out.Worst = append(out.Worst, payload.Finding{
			ID:       f.GetId(),
			Severity: f.GetSeverity(),
			Package:  f.GetPackage(),
			Version:  f.GetVersion(),
			Fixed:    f.GetFixed(),
		})
	}
	report, _ := v.ReportIn(e.GetRepository(), meta.Digest(e.GetAfter()), out.Scanner)
	scan := summarizeReport(report)
	out.Totals, out.Fixable, out.Took = scan.Totals, scan.Fixable, scan.Took
	out.Partial = v.IsPartlyScanned(e.GetRepository(), meta.Digest(e.GetAfter()))
	return out
}

func references(v *meta.View, d meta.Digest) (all []v1.Descriptor) {
	var manifest struct {
		Config            *v1.Descriptor
		Layers, Manifests []v1.Descriptor
	}
	if body, err := v.ManifestBody(d); err != nil || meta.UnmarshalManifest(body, &manifest) != nil {
		return nil
	}
	if manifest.Config != nil {
		all = append(all, *manifest.Config)
	}
	return slices.Concat(all, manifest.Layers, manifest.Manifests)
}
