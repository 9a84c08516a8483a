package admin

import (
	"context"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// instantVerifier simulates signature verification that completes at once.
type instantVerifier struct {
	meta.Ledger
	verdict *metav1.Verdict
}

func (v instantVerifier) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	for _, w := range c.GetWantExaminations().GetWanted() {
		c = &metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: &metav1.PutVerdict{Repository: w.GetRepository(), Digest: w.GetDigest(), Verdict: v.verdict}}}
	}
	return v.Ledger.Propose(ctx, c)
}

func TestPromotionWaitsForVerificationButPreviewDoesNot(t *testing.T) {
	f := newTrashFixture(t)
	signer := &metav1.Signer{Name: "ci", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "key"}}}
	f.mustPropose(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{
		Signers: []*metav1.Signer{signer}, Requirements: []*metav1.Requirement{{Name: "r", Repositories: []string{"pay/live"}, Signers: []string{"ci"}}},
	}}}})
	const promotion = "{'from':'pay/app','reference':'dev','repository':'pay/live','tag':'prod'"
	d := f.push("dev")
	f.want("root", "Promote", promotion+"}", "permission_denied", "it has no signature")
	signature, id := f.push(signatureOf(d)).Bytes(), meta.SignerID(signer)
	f.serve(func(c *Config) {
		c.Ledger = instantVerifier{c.Ledger, &metav1.Verdict{Seen: [][]byte{signature}, Signers: [][]byte{id}, Judgements: []*metav1.Judgement{
			{Manifest: signature, Signer: id, Result: metav1.SignatureResult_SIGNATURE_RESULT_VALID},
		}}}
	})
	f.want("root", "Promote", promotion+",'preview':true}", "failed_precondition", "still being verified or scanned")
	f.want("root", "Promote", promotion+"}", d.String())
	f.want("root", "Promote", promotion+"}", "'before':'"+d.String())
}
