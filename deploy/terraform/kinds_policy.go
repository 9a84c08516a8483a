package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	docSubject        = "The exact identity in the certificate."
	docSubjectPattern = "A regular expression for the whole identity, as an alternative to `subject`."
	docPulls          = "`refuse` denies pulls of images that do not meet the policy."
)

var signerKind = kind{
	"signer", metav1.ObjectKind_OBJECT_KIND_SIGNER, "team/release",
	"A trusted [signer](../admin/image-signing.md). It needs one of `key`, `certificate`, `keyless` and `notation`.",
	func(o *adminv1.Object) []attribute {
		s := orNew(o.GetSigner())
		o.Spec = &adminv1.Object_Signer{Signer: s}
		c, k, n := orNew(s.GetCertificate()), orNew(s.GetKeyless()), orNew(s.GetNotation())
		// use sets the kind of the signer to that of other.
		use := func(other *metav1.Signer) error {
			if s.GetKind() != nil {
				return errors.New("a signer has only one of key, certificate, keyless and notation")
			}
			s.Kind = other.GetKind()
			return nil
		}
		return []attribute{
			objectName(o, docAnyName),
			texts("repositories", &s.Repositories, "Patterns of the repositories in which it is trusted. Defaults to all."),
			texts("except_repositories", &s.Except, "Patterns of the repositories in which it is not trusted."),
			formatted("key", func() string { return cleanFile(s.GetKey().GetPem()) }, func(text string) error {
				pem, err := parsePublicFile(text)
				return errors.Join(err, use(&metav1.Signer{Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: pem}}}))
			}, "A public key in PEM, such as `file(\"cosign.pub\")`."),
			object("certificate", s.GetCertificate() != nil,
				func() error { return use(&metav1.Signer{Kind: &metav1.Signer_Certificate{Certificate: c}}) },
				"Cosign signatures with certificates from your own CA.",
				publicFile("roots", &c.Roots, "The root certificates in PEM.").required(),
				text("subject", &c.Subject, docSubject),
				text("subject_pattern", &c.SubjectPattern, docSubjectPattern),
			),
			object("keyless", s.GetKeyless() != nil, func() error { return use(&metav1.Signer{Kind: &metav1.Signer_Keyless{Keyless: k}}) },
				"Keyless cosign signatures.",
				jsonFile("trusted_root", &k.TrustedRoot, "The content of Sigstore's `trusted_root.json`.").required(),
				text("issuer", &k.Issuer, "The OIDC issuer.").required(),
				text("subject", &k.Subject, docSubject),
				text("subject_pattern", &k.SubjectPattern, docSubjectPattern),
			),
			object("notation", s.GetNotation() != nil,
				func() error { return use(&metav1.Signer{Kind: &metav1.Signer_Notation{Notation: n}}) },
				"Notation signatures.",
				jsonFile("statement", &n.Statement,
					"One statement of a trust policy, as JSON. Limit its scope with `repositories`.").required(),
				trustStores(&n.Stores).required(),
			),
		}
	},
}

// jsonFile returns an attribute for a JSON document. Its whitespace and the order of its keys do not matter.
func jsonFile(name string, field *string, doc string) attribute {
	return formatted(name, func() string {
		var document any
		if json.Unmarshal([]byte(*field), &document) != nil {
			return *field
		}
		sorted, _ := json.Marshal(document) // decoded JSON can always be encoded
		return string(sorted)
	}, func(s string) error {
		*field = cleanFile(s)
		if !json.Valid([]byte(*field)) {
			return errors.New("expected JSON: use the function file() or jsonencode()")
		}
		return nil
	}, doc)
}

func trustStores(field *[]*metav1.TrustStore) attribute {
	t := tftypes.Map{ElementType: tftypes.String}
	return attribute{
		name: "trust_stores", typ: t, doc: "The certificates of each trust store, such as `{ \"ca:acme\" = file(\"acme.crt\") }`.",
		get: func() tftypes.Value {
			stores := values{}
			for _, store := range *field {
				stores[store.GetName()] = textValue(cleanFile(store.GetPem()))
			}
			return stores.as(t)
		},
		set: func(v tftypes.Value) error {
			stores := valuesOf(v)
			for _, name := range slices.Sorted(maps.Keys(stores)) {
				pem, err := parsePublicFile(textOf(stores[name]))
				if err != nil {
					return fmt.Errorf("%.80q: %w", name, err)
				}
				*field = append(*field, &metav1.TrustStore{Name: name, Pem: pem})
			}
			return nil
		},
	}
}

var signatureRuleKind = kind{
	"signature_rule", metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE, "team/signed",
	"A [policy](../admin/policies.md) that requires signatures. It needs one of `signed_by` and `signed_by_all`.",
	func(o *adminv1.Object) []attribute {
		r := orNew(o.GetSignatureRule())
		o.Spec = &adminv1.Object_SignatureRule{SignatureRule: r}
		return []attribute{
			ruleName(o, docAnyName),
			texts("repositories", &r.Repositories, docRepositories).required(),
			texts("tags", &r.Tags, docTags),
			signers("signed_by", o, false, "Names of signers in the same project, or of registry-wide signers for a registry-wide policy. "+
				"One of them must have signed."),
			signers("signed_by_all", o, true, "Like `signed_by`, but each of them must have signed."),
			either("pulls", &r.RefusePulls, "warn", "refuse", docPulls),
		}
	},
}

// signers returns one of the two attributes for the signers of a rule. A signer may be named with the rule's project, so that
// the rule can refer to the name of a pontoon_signer.
func signers(name string, o *adminv1.Object, all bool, doc string) attribute {
	r := o.GetSignatureRule()
	plain := texts(name, &r.Signers, doc)
	a := plain
	a.get = func() tftypes.Value {
		if r.GetAll() != all {
			return textSetValue(nil)
		}
		return plain.get()
	}
	a.set = func(v tftypes.Value) error {
		if len(r.GetSigners()) > 0 {
			return errors.New("a rule has only one of signed_by and signed_by_all")
		}
		r.All = all
		names := textsOf(v)
		if project, _, ok := strings.Cut(o.GetName(), "/"); ok {
			for i := range names {
				names[i] = strings.TrimPrefix(names[i], project+"/")
			}
		}
		return plain.set(textSetValue(names))
	}
	return a
}

var vulnerabilityRuleKind = kind{
	"vulnerability_rule", metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE, "team/critical",
	"A [policy](../admin/policies.md) that blocks vulnerable images.",
	func(o *adminv1.Object) []attribute {
		g := orNew(o.GetVulnerabilityRule())
		o.Spec = &adminv1.Object_VulnerabilityRule{VulnerabilityRule: g}
		return []attribute{
			ruleName(o, docAnyName),
			texts("repositories", &g.Repositories, docRepositories).required(),
			texts("tags", &g.Tags, docTags),
			choice("severity", &g.Severity, []string{"", "negligible", "low", "medium", "high", "critical"},
				"The lowest severity that blocks an image: `critical`, `high`, `medium`, `low` or `negligible`.").required(),
			boolean("ignore_unfixed", &g.IgnoreUnfixed, "Ignores vulnerabilities that have no fix."),
			formatted("grace", func() string { return formatDuration(int64(g.GetGraceDays()) * units.Day) }, func(s string) error {
				n, ok := units.ParseDuration(s)
				g.GraceDays = uint32(n / units.Day)
				if !ok || n < 0 || n%units.Day != 0 {
					return unexpected(s, "whole days, such as 7d")
				}
				return nil
			}, "Ignores a vulnerability for this many days after it was first found, such as `7d`."),
			either("pulls", &g.RefusePulls, "warn", "refuse", docPulls),
			either("unscanned", &g.DenyUnscanned, "allow", "deny", "With `deny`, an image without a scan does not meet the policy."),
			either("project_exemptions", &g.DenyProjectExemptions, "allow", "deny",
				"With `deny`, a registry-wide policy ignores the exemptions of project admins."),
			either("pushes", &g.AllowPushes, "deny", "allow", "With `allow`, any image can get the tags, and only pulls are checked."),
		}
	},
}
