package admin

import (
	"context"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// absentImages is an upstream without images. It counts the requests.
type absentImages struct{ requests int }

func (a *absentImages) FetchImage(context.Context, *meta.Proxied, string) (meta.Digest, []string, error) {
	a.requests++
	return "", nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_TAG, "the upstream does not have it")
}

func TestPromotionFetchesOnlyForACallerWhoMayPullAndPush(t *testing.T) {
	f, images := newAccessFixture(t), &absentImages{}
	f.serve(func(c *Config) { c.Images = images })
	proxy := &metav1.Proxy{Repositories: "hub/**", Remote: "hub", Allow: []string{"app"}}
	for _, c := range []*metav1.Command{
		{Kind: &metav1.Command_PutRemote{PutRemote: &metav1.PutRemote{Remote: &metav1.Remote{Name: "hub", Url: "https://registry.example.com"}}}},
		{Kind: &metav1.Command_SetProxy{SetProxy: &metav1.SetProxy{Proxy: proxy}}},
	} {
		if _, err := f.ledger.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	from := func(name string) string {
		return "{'from':'" + name + "','reference':'v1','tag':'v2','repository':'pay/api'}"
	}
	f.want("lead", "Promote", from("hub/app"), "permission_denied")
	f.want("auditor", "Promote", from("hub/app"), "permission_denied")
	f.want("root", "Promote", from("hub/other"), "permission_denied", "not allowed to fetch")
	f.want("root", "Promote", from("hub/app"), "not_found", "the upstream does not have it")
	if images.requests != 1 {
		t.Errorf("got %d fetches, expected 1", images.requests)
	}
}

func TestAPromotionIsDeniedLikeAPullOfItsSource(t *testing.T) {
	f := newTrashFixture(t)
	f.put(t, "base/os", "unsigned", nil, "", "v1")
	f.want("root", "ApplyPolicy", "{'revision':1,'sections':['rules'],'policy':{'rules':["+fixtureRules+
		",{'name':'base','who':['user:lead'],'role':'viewer','repositories':['base/**']}]}}")
	f.mustPropose(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{
		Signers:      []*metav1.Signer{{Name: "ci", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "key"}}}},
		Requirements: []*metav1.Requirement{{Name: "r", Repositories: []string{"base/**"}, Signers: []string{"ci"}, RefusePulls: true}},
	}}}})
	const request = "{'from':'base/os','reference':'v1','tag':'v1','repository':'pay/app'}"
	f.want("lead", "Promote", request, "permission_denied", "no signature")
	f.want("root", "Promote", request, "digest")
}
