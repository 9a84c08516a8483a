package producttest

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func policyExecutors(executors executorTable) {
	executors["set-signature-rule"], executors["set-vulnerability-rule"] = setPolicyRule, setPolicyRule
	executors["revoke"], executors["unrevoke"] = setRevocation, setRevocation
	executors["exempt"] = func(ctx context.Context, c *call) ([]string, error) {
		exemption := &adminv1.Exemption{Name: "test", Repositories: c.Repo, Id: "CVE-2026-0001", Reason: "test"}
		if c.N > 0 {
			exemption.Until = timestamppb.New(time.Now().Add(c.Duration()))
		}
		return done(c.verdicts().SetExemption(ctx, &adminv1.SetExemptionRequest{Exemption: exemption}))
	}
	executors["policy-status"] = func(ctx context.Context, c *call) (tags []string, _ error) {
		res, err := c.verdicts().ListVerdicts(ctx, &adminv1.ListVerdictsRequest{Repositories: c.Repo})
		for _, tag := range res.GetTags() {
			if slices.ContainsFunc(tag.GetRulings(), func(r *adminv1.Ruling) bool { return r.GetStanding() != "met" }) {
				tags = append(tags, tag.GetTag())
			}
		}
		return tags, err
	}
}

func (c *call) verdicts() adminv1connect.VerdictServiceClient {
	return site.API(c.client, adminv1connect.NewVerdictServiceClient)
}

// signingKey returns an Ed25519 key, whose signatures and therefore digests are the same in every run.
func signingKey(name string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	return ed25519.NewKeyFromSeed(seed[:])
}

func publicKey(name string) []byte {
	der, err := x509.MarshalPKIXPublicKey(signingKey(name).Public())
	if err != nil {
		panic(err) // only for an unknown type of key
	}
	return der
}

// buildSignature returns a referrer as in https://github.com/sigstore/cosign/blob/main/specs/SIGNATURE_SPEC.md.
func buildSignature(key string, subject *artifact) *artifact {
	const manifest = `{"schemaVersion":2,"mediaType":%q,
		"config":{"mediaType":"application/vnd.dev.cosign.artifact.sig.v1+json","digest":%q,"size":%d},
		"layers":[{"mediaType":"application/vnd.dev.cosign.simplesigning.v1+json","digest":%q,"size":%d,
			"annotations":{"dev.cosignproject.cosign/signature":%q}}],
		"subject":{"mediaType":%q,"digest":%q,"size":%d}}`
	digest := blobDigest(subject.body)
	config := fmt.Appendf(nil, `{"author":%q}`, key+digest)
	payload := fmt.Appendf(nil, `{"critical":{"image":{"docker-manifest-digest":%q},"type":"cosign container image signature"}}`, digest)
	signature := base64.StdEncoding.EncodeToString(ed25519.Sign(signingKey(key), payload))
	body := fmt.Appendf(nil, manifest, manifestType, blobDigest(config), len(config), blobDigest(payload), len(payload), signature,
		subject.mediaType, digest, len(subject.body))
	return &artifact{mediaType: manifestType, body: body, blobs: [][]byte{config, payload}}
}

// editPolicy replaces or deletes the rule of the operation's kind. The signers of all policies have the same name.
func editPolicy(op model.Op, p *metav1.VerdictPolicy) *metav1.VerdictPolicy {
	p = cmp.Or(p, &metav1.VerdictPolicy{})
	rule := op.PolicyRule()
	repos, tags := []string{rule.Repos}, strings.Fields(rule.Tags)
	switch {
	case rule.Key != "":
		key := &metav1.KeySigner{Pem: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: publicKey(rule.Key)}))}
		p.Signers = []*metav1.Signer{{Name: "release", Kind: &metav1.Signer_Key{Key: key}}}
		p.Requirements = []*metav1.Requirement{{
			Name: "signed", Repositories: repos, Tags: tags, Signers: []string{"release"}, RefusePulls: rule.RefusePulls,
		}}
	case rule.Severity != "":
		severity := metav1.Severity(metav1.Severity_value["SEVERITY_"+strings.ToUpper(rule.Severity)])
		p.Gates = []*metav1.Gate{{
			Name: "scanned", Repositories: repos, Tags: tags, Severity: severity,
			RefusePulls: rule.RefusePulls, DenyUnscanned: rule.DenyUnscanned, AllowPushes: rule.AllowPushes,
		}}
	case op.Kind == "set-signature-rule":
		p.Signers, p.Requirements = nil, nil
	default:
		p.Gates = nil
	}
	return p
}

// setPolicyRule reads the policy as the operator, so that the product must authorize the write itself.
func setPolicyRule(ctx context.Context, c *call) ([]string, error) {
	if c.Project == "" {
		res, err := c.asOperator().verdicts().GetVerdictPolicy(ctx, &adminv1.GetVerdictPolicyRequest{})
		if err != nil {
			return nil, err
		}
		req := &adminv1.SetVerdictPolicyRequest{Policy: editPolicy(c.Op, res.GetPolicy()), Revision: res.GetPolicy().GetRevision()}
		return done(c.verdicts().SetVerdictPolicy(ctx, req))
	}
	newClient := adminv1connect.NewProjectPolicyServiceClient
	res, err := site.API(c.site.Operator(), newClient).GetProjectPolicy(ctx, &adminv1.GetProjectPolicyRequest{Project: c.Project})
	if err != nil {
		return nil, err
	}
	return done(site.API(c.client, newClient).SetProjectPolicy(ctx, &adminv1.SetProjectPolicyRequest{
		Project: c.Project, Policy: editPolicy(c.Op, res.GetPolicy()), Revision: res.GetPolicy().GetRevision(),
	}))
}

func setRevocation(ctx context.Context, c *call) ([]string, error) {
	revocation := &adminv1.Revocation{Repositories: c.Repo, Reason: "test"}
	if slices.Contains(model.SigningKeys, c.Name) {
		revocation.What, revocation.Id = "key", fmt.Sprintf("%x", sha256.Sum256(publicKey(c.Name)))
	} else {
		revocation.What, revocation.Id = "image", digestOf(c.Name)
	}
	return done(c.verdicts().SetRevocation(ctx, &adminv1.SetRevocationRequest{Revocation: revocation, Lift: c.Kind == "unrevoke"}))
}
