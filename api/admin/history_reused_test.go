package admin

import (
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// reuseName deletes a repository with the signed index a and the tag latest, and then pushes latest and new to its name.
// It returns the index, and the log index before the deletion.
func (f trashFixture) reuseName() (index meta.Digest, before uint64) {
	index, _ = f.signed("a", "amd64")
	f.push("latest")
	before = f.days(0)
	f.want("lead", "RemoveRepository", wholeApp+"}")
	f.put(f.t, app, "next build", nil, "", "latest", "new")
	return index, before
}

func TestAnAdminRestoresADeletedRepositoryAfterAPushToItsName(t *testing.T) {
	for name, request := range map[string]func(index meta.Digest, before uint64) string{
		"repository": func(meta.Digest, uint64) string { return wholeApp + "}" },
		"moment":     func(_ meta.Digest, before uint64) string { return fmt.Sprintf("%s,'toIndex':%d}", wholeApp, before) },
		"tag":        func(meta.Digest, uint64) string { return tagA + "}" },
		"digest":     func(index meta.Digest, _ uint64) string { return wholeApp + ",'digest':'" + index.String() + "'}" },
	} {
		t.Run(name, func(t *testing.T) {
			a := newTrashFixture(t)
			index, before := a.reuseName()
			a.want("lead", "ListTrash", "", "'tag':'a'", "'nameReused':true")
			a.want("lead", "ListTrash", "{'pageSize':10}", "pay/app", "'nameReused':true")
			a.want("lead", "ListHistory", tagA+"}", index.String())
			a.want("lead", "Restore", request(index, before), index.String())
			a.is("a latest new sig sig 7")
			a.want("lead", "ListTrash", "", "!'tag':'a'")
			a.days(15) // the restored content does not depend on the trash
			a.is("a latest new sig sig 7")
			a.want("lead", "ListQuotas", "", "!'held'")
		})
	}
}

func TestARestoreIntoAReusedNameMovesATagOnlyOnRequest(t *testing.T) {
	a := newTrashFixture(t)
	a.reuseName()
	a.want("lead", "Restore", wholeApp+"}", "tag latest: was pushed again")
	a.want("lead", "Restore", wholeApp+",'move':true}", "!refusal")
	a.is("a latest new sig sig 8")
	a.want("lead", "ListTrash", "{'pageSize':10}", "!nameReused")
}

func TestApplyDeniesARestoreFromADeletedRepositoryToNonAdmins(t *testing.T) {
	a := newTrashFixture(t)
	old := a.push("a")
	view := a.ledger.State().View()
	row, err := view.Repository(app)
	view.Close()
	a.must(err)
	a.want("lead", "RemoveRepository", wholeApp+"}")
	a.push("b")
	a.want("root", "ApplyPolicy", "{'revision':1,'sections':['rules'],'policy':{'rules':["+fixtureRules+
		",{'name':'heir','who':['user:clerk'],'role':'admin','repositories':['pay/**']}]}}")
	for _, who := range []string{"dev", "clerk", "lead"} {
		_, err := a.ledger.Propose(t.Context(), &metav1.Command{
			Envelope: &metav1.Envelope{Actor: meta.ActorOf(a.ids[who])},
			Kind: &metav1.Command_RestoreContent{RestoreContent: &metav1.RestoreContent{
				Repository: app, Life: row.GetCreated().GetIndex(), Manifests: [][]byte{old.Bytes()},
			}},
		})
		if (err == nil) != (who == "lead") {
			t.Errorf("restore by %s: got %v", who, err)
		}
	}
}

func TestErasingARestoredImageNamesItsCopyInTheOldTrash(t *testing.T) {
	a := newTrashFixture(t)
	index, _ := a.reuseName()
	a.want("lead", "Restore", tagA+"}")
	a.remove(index, ",'forEver':true", "pontoon trash empty pay/app@"+index.String())
	a.want("lead", "EmptyTrash", wholeApp+",'digest':'"+index.String()+"'}", "'values':'1'")
	a.want("lead", "ListTrash", "", "!"+index.String())
}

func TestARestoreIntoAReusedNameIsVerifiedLikeAPush(t *testing.T) {
	a := newTrashFixture(t)
	signed := a.push("a")
	signature := a.push(signatureOf(signed)).Bytes()
	a.push("unsigned")
	a.want("lead", "RemoveRepository", wholeApp+"}")
	a.push("new")
	signer := &metav1.Signer{Name: "ci", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "key"}}}
	a.do(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{
		Signers: []*metav1.Signer{signer}, Requirements: []*metav1.Requirement{{Name: "r", Repositories: []string{app}, Signers: []string{"ci"}}},
	}}}})
	id := meta.SignerID(signer)
	a.serve(func(c *Config) {
		c.Ledger = instantVerifier{c.Ledger, &metav1.Verdict{Seen: [][]byte{signature}, Signers: [][]byte{id}, Judgements: []*metav1.Judgement{
			{Manifest: signature, Signer: id, Result: metav1.SignatureResult_SIGNATURE_RESULT_VALID},
		}}}
	})
	a.want("lead", "Restore", wholeApp+"}", "it has no signature")
	a.is("a new sig 4")
}

func TestATagRestoredIntoAReusedNameKeepsItsPushTime(t *testing.T) {
	a := newTrashFixture(t)
	a.push("a")
	pushed := valueIn(a.want("lead", "ListTags", tagA+"}"), "pushed")
	a.want("lead", "RemoveRepository", wholeApp+"}")
	a.push("b")
	a.days(1)
	a.want("lead", "Restore", wholeApp+"}")
	a.want("lead", "ListTags", tagA+"}", "'pushed':'"+pushed+"'")
}
