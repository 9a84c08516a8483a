package notify

import (
	"cmp"
	"crypto/subtle"
	"fmt"
	"net/url"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file supports declarative configuration, which compares a WebhookSpec with a stored webhook.

// NormalizeSpec validates a spec, except its repository pattern, and gives it the form that Spec returns once it is
// stored. It rewrites the supplied headers with one on each line. An error names its field (see package field).
func (n *Notifier) NormalizeSpec(s *adminv1.WebhookSpec) (err error) {
	s.Format = cmp.Or(s.GetFormat(), payload.CloudEvents)
	if s.Actions, err = expandActions(s.GetFormat(), s.GetActions()); err != nil {
		return err
	}
	given := &adminv1.WebhookOptions{}
	option.Copy(given, s, option.WebhookNames()...)
	stored, err := parseOptions(given)
	if err != nil {
		return err
	}
	option.Copy(s, stored, option.WebhookNames()...)
	if s.GetUrl() != nil && s.Url.Value != nil {
		if err := CheckTarget(s.GetUrl().GetValue(), nil); err != nil {
			return field.Errorf("url", "%w", err)
		}
	}
	if s.GetHeaders().GetValue() != "" {
		lines := headerLines(s.GetHeaders().GetValue())
		if _, err := parseHeaders(lines); err != nil {
			return field.Errorf("headers", "%w", err)
		}
		s.Headers.Value = new(strings.Join(lines, "\n"))
	}
	return nil
}

func headerLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// parseHeaders returns a text that is equal for equivalent headers.
func parseHeaders(lines []string) (string, error) {
	t, err := parseTarget(&adminv1.WebhookTarget{Url: "https://receiver.invalid", Headers: lines})
	return formatHeaders(t.Headers), err
}

func formatHeaders(headers map[string][]string) string {
	if len(headers) == 0 {
		return ""
	}
	return fmt.Sprintf("%q", headers) // fmt sorts the keys
}

// Spec returns the settings of a webhook. Each secret is represented by its keyed hash. If this node cannot decrypt them, the spec
// has only a URL without a fingerprint.
func (n *Notifier) Spec(row *metav1.Webhook, hash func(purpose string, secret []byte) string) *adminv1.WebhookSpec {
	s := &adminv1.WebhookSpec{
		Repositories: row.GetRepositories(), Actions: row.GetActions(), Format: row.GetFormat(), Url: &adminv1.ObjectSecret{Stored: true},
	}
	option.Copy(s, row.GetOptions(), option.WebhookNames()...)
	secrets := n.secrets(row)
	for field, into := range map[string]**adminv1.ObjectSecret{"url": &s.Url, "secret": &s.Secret, "headers": &s.Headers} {
		if secrets[field] != "" {
			*into = &adminv1.ObjectSecret{Stored: true, Fingerprint: hash(sealPurpose(row)+" "+field, []byte(secrets[field]))}
		}
	}
	if u, err := url.Parse(secrets["url"]); err == nil && u.Host != "" {
		s.Url.Hint = u.Scheme + "://" + u.Host
	}
	return s
}

// HasSecret reports whether a secret field of a webhook's spec has a value. It returns false if this node cannot decrypt the field.
func (n *Notifier) HasSecret(row *metav1.Webhook, field, value string) bool {
	if field == "headers" {
		value, _ = parseHeaders(headerLines(value)) // NormalizeSpec has validated them
	}
	stored, ok := n.secrets(row)[field]
	return ok && subtle.ConstantTimeCompare([]byte(stored), []byte(value)) == 1
}

// secrets returns the secret fields of a webhook's spec, or nil if this node cannot decrypt them.
func (n *Notifier) secrets(row *metav1.Webhook) map[string]string {
	h, err := n.resolveTarget(row)
	if err != nil {
		return nil
	}
	return map[string]string{"url": h.URL, "secret": h.secret, "headers": formatHeaders(h.Headers)}
}
