package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Prepare validates a request and returns the webhook's row with the target encrypted, or a KIND_INVALID error. The name
// and the repository pattern are validated later, by the state machine.
func (n *Notifier) Prepare(ctx context.Context, req *adminv1.CreateWebhookRequest) (row *metav1.Webhook, err error) {
	return n.prepare(ctx, req, "")
}

// prepare resolves the receiver's host only if the URL differs from storedURL, so that comparing many unchanged webhooks
// does not wait for DNS. The egress filter also checks each connection.
func (n *Notifier) prepare(ctx context.Context, req *adminv1.CreateWebhookRequest, storedURL string) (row *metav1.Webhook, err error) {
	row = &metav1.Webhook{Name: req.GetName(), Repositories: req.GetRepositories(), Format: cmp.Or(req.GetFormat(), payload.CloudEvents)}
	if row.Actions, err = expandActions(row.GetFormat(), req.GetActions()); err != nil {
		return nil, err
	}
	if row.Options, err = parseOptions(req.GetOptions()); err != nil {
		return nil, err
	}
	t, err := parseTarget(req.GetTarget())
	if err == nil && t.URL != storedURL {
		err = n.checkEgress(ctx, t.URL)
	}
	if err != nil {
		name := cmp.Or(field.Of(err).Field, "url")
		return nil, webhookError(metav1.Kind_KIND_INVALID, "%w", field.Prefixf(name, "receiver: ", "%w", err))
	}
	plain, err := json.Marshal(t)
	if err == nil {
		row.Sealed, err = n.cfg.Keys.Seal(sealPurpose(row), plain)
	}
	return row, err
}

// PrepareUpdate is like Prepare, but takes the fields that req does not list from the existing row.
func (n *Notifier) PrepareUpdate(
	ctx context.Context, old *metav1.Webhook, req *adminv1.UpdateWebhookRequest,
) (row *metav1.Webhook, err error) {
	o := cmp.Or(describeOptions(old.GetOptions()), &adminv1.WebhookOptions{})
	merged := &adminv1.CreateWebhookRequest{
		Name:         old.GetName(),
		Repositories: old.GetRepositories(),
		Actions:      old.GetActions(),
		Format:       old.GetFormat(),
		Options:      o,
	}
	for _, field := range req.GetFields() {
		switch field {
		case "repositories":
			merged.Repositories = cmp.Or(req.GetRepositories(), old.GetName()[:strings.Index(old.GetName(), "/")+1]+policy.Everything)
		case "actions":
			merged.Actions = req.GetActions()
		case "format":
			merged.Format = req.GetFormat()
		case "url", "secret", "headers": // see mergeTarget
		default:
			if !slices.Contains(option.WebhookNames(), field) {
				return nil, invalidField("fields", "%.80q is not a setting of a webhook", field)
			}
			option.Copy(o, req.GetOptions(), field)
		}
	}
	if merged.Target, err = n.mergeTarget(old, req); err != nil {
		return nil, err
	}
	storedURL := ""
	if stored, err := n.resolveTarget(old); err == nil { // an update may replace a target that cannot be decrypted
		storedURL = stored.URL
	}
	if row, err = n.prepare(ctx, merged, storedURL); err != nil {
		return nil, err
	}
	row.Created, row.Updated = old.GetCreated(), old.GetUpdated()
	if merged.GetTarget().GetUrl() == storedURL {
		row.Maker = &metav1.WebhookMaker{Subject: old.GetMaker().GetSubject()}
	}
	return row, nil
}

// mergeTarget returns the target after an update. Nobody can read the stored secret and headers, so they are never
// carried over to another origin (NOTIFY-6).
func (n *Notifier) mergeTarget(old *metav1.Webhook, req *adminv1.UpdateWebhookRequest) (*adminv1.WebhookTarget, error) {
	keeps := func(field string) bool { return !slices.Contains(req.GetFields(), field) }
	t := cmp.Or(proto.CloneOf(req.GetTarget()), &adminv1.WebhookTarget{})
	if !keeps("url") && !keeps("secret") && !keeps("headers") {
		return t, nil
	}
	stored, err := n.resolveTarget(old)
	if err != nil {
		return nil, webhookError(metav1.Kind_KIND_PRECONDITION, "webhook %s: %v", old.GetName(), err)
	}
	if keeps("url") {
		t.Url = stored.URL
	}
	var kept []string
	if keeps("secret") {
		t.Secret = stored.secret
		if t.GetSecret() != "" {
			kept = append(kept, "secret")
		}
	}
	if keeps("headers") {
		t.Headers = nil
		for name, values := range stored.Headers {
			for _, value := range values {
				t.Headers = append(t.Headers, name+": "+value)
			}
		}
		if len(t.GetHeaders()) > 0 {
			kept = append(kept, "headers")
		}
	}
	if to := originOf(t.GetUrl()); len(kept) > 0 && to != "" && to != originOf(stored.URL) { // Prepare rejects a malformed URL
		err := field.Prefixf("", "webhook "+old.GetName()+": ",
			"stored secrets and headers are not sent to another scheme, host or port: also supply or remove the %s",
			strings.Join(kept, " and the "))
		return nil, webhookError(metav1.Kind_KIND_INVALID, "%w", field.See(err, kept...))
	}
	return t, nil
}

// originOf returns the scheme, host and port of a URL in a comparable form, or "" if CheckTarget rejects the URL.
func originOf(address string) string {
	u, err := url.Parse(address)
	if err != nil || CheckTarget(address, nil) != nil {
		return ""
	}
	// Only ASCII is folded: other letters that differ in case can name different hosts.
	host := strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, u.Hostname())
	return fmt.Sprintf("%s %s %s", u.Scheme, host, cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
}

func parseTarget(given *adminv1.WebhookTarget) (target, error) {
	t := target{URL: given.GetUrl(), Secret: given.GetSecret(), Headers: http.Header{}}
	for _, line := range given.GetHeaders() {
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimSpace(value)
		if value == "" {
			return t, errHeader
		}
		// net/http would drop these headers. Host is not supported, because it would expose other sites behind an address
		// that the egress filter allows.
		reserved := []string{"Host", "Content-Length", "Transfer-Encoding", "Trailer"}
		if canonical := http.CanonicalHeaderKey(name); slices.Contains(reserved, canonical) {
			return t, field.Prefixf("headers", "", "the header %s is set automatically: remove it", canonical)
		}
		t.Headers.Add(name, value)
	}
	return t, CheckTarget(t.URL, t.Headers)
}

// checkEgress returns an error if the egress filter forbids the host of a URL that CheckTarget accepts.
func (n *Notifier) checkEgress(ctx context.Context, address string) error {
	u, err := url.Parse(address)
	if err != nil {
		return errors.New("the URL is malformed") // the error of url.Parse quotes the URL
	}
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	// Errors other than ErrForbidden are ignored: the name may resolve later.
	if _, err := n.cfg.Dialer.Addresses(ctx, u.Hostname()); errors.Is(err, egress.ErrForbidden) {
		return err
	}
	return nil
}

// expandActions validates action names and expands a noun such as "tag" to its changes. Pulls are frequent and must be
// listed explicitly.
func expandActions(format string, names []string) (actions []string, err error) {
	if !payload.Tells(format, "tag.push") {
		return nil, invalidField("format", "got %.80q, expected cloudevents, distribution, harbor, slack or teams",
			format)
	}
	if len(names) == 0 {
		return []string{"tag.push"}, nil
	}
	candidates := append(meta.ContentActions(), meta.AnomalyAction, meta.ScanCompleteAction, "blob.pull", "manifest.pull")
	known := slices.DeleteFunc(candidates, func(a string) bool { return !payload.Tells(format, a) })
	for _, name := range names {
		before := len(actions)
		for _, a := range known {
			if a == name || (strings.HasPrefix(a, name+".") && a != name+".pull") {
				actions = append(actions, a)
			}
		}
		if len(actions) == before {
			return nil, webhookError(metav1.Kind_KIND_INVALID, "%w",
				field.Prefixf("actions", "action: ", "got %.80q, but the format %s supports only %s",
					name, format, strings.Join(known, ", ")))
		}
	}
	slices.Sort(actions)
	return slices.Compact(actions), nil
}
