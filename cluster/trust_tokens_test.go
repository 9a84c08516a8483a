package cluster

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

//test:norace
func TestTheOldSecretIsNeededAsLongAsItsTokens(t *testing.T) {
	t.Parallel()
	for _, restarted := range []bool{false, true} {
		simulated(t, func(t testing.TB) {
			const lifetime, leeway, grace = time.Minute, time.Second, 30 * time.Second
			expiry := time.Now().Add(lifetime)
			signed := map[string]time.Time{mustTrust(t, "x", secretA).SecretIDs()[0]: expiry}
			if restarted {
				signed = nil
			}
			nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) {
				c.Secrets, c.Tokens = []string{secretA}, &Tokens{func() map[string]time.Time { return signed }, lifetime, leeway, grace}
			}, func(*Node) {})
			signer, asked := nodes[0], nodes[1]
			if restarted {
				expiry = signer.began.Add(lifetime)
			}
			set := func(secrets ...string) {
				for _, n := range nodes {
					if err := n.SetSecrets(secrets); err != nil {
						t.Fatal(err)
					}
				}
			}
			second := func(when string, want *clusterv1.TokenNeed) {
				for _, m := range asked.TrustReport(t.Context()) {
					if m.Err != nil || m.GetId() == signer.id && !proto.Equal(m.Report.GetSecrets()[1].GetTokens(), want) {
						t.Errorf("restarted %t, %s: got %v, %v, expected %v", restarted, when, m.Report, m.Err, want)
					}
				}
			}
			upload := func(n int) {
				mustWrite(t, signer, &metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{
					Repository: "a/b", Id: fmt.Sprintf("%032d", n), Algorithm: 1, Store: "main"}}})
			}
			set(secretA, secretB)
			set(secretB, secretA)
			second("without rules", nil)
			mustWrite(t, signer, &metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: &metav1.ApplyPolicy{Sections: []string{"rules"},
				Policy: &metav1.Policy{Rules: []*metav1.Rule{{Name: "all", Who: []string{"everybody"}, Role: "viewer", Repositories: []string{"**"}}}}}}})
			set(secretA, secretB)
			second("the new secret", nil)
			set(secretB, secretA)
			second("the old secret", &clusterv1.TokenNeed{Until: timestamppb.New(expiry.Add(leeway)), Assumed: restarted})

			<-time.After(time.Until(expiry.Add(leeway + time.Millisecond)))
			second("its tokens have ended", nil)
			upload(0)
			mustWrite(t, signer, &metav1.Command{Kind: &metav1.Command_CancelUpload{CancelUpload: &metav1.CancelUpload{Repository: "a/b", Id: fmt.Sprintf("%032d", 0)}}})
			second("an upload has ended", nil)
			upload(1) // counts as started in time, because the leader's clock may be ahead
			<-time.After(leeway)
			upload(2)
			second("an upload is open", &clusterv1.TokenNeed{Until: timestamppb.New(expiry.Add(grace)), Uploads: 1, Assumed: restarted})
			<-time.After(time.Until(expiry.Add(grace)))
			second("no token finishes it any more", nil)
		})
	}
}
